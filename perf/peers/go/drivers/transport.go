// The transport program: one end of a link between two members. Its peer is another such process, or any
// transport with this wire format.

package drivers

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"
)

// Config names the members of a link. It is the body of start.
type Config struct {
	ID   uint64 `json:"id"`
	Peer uint64 `json:"peer"`
	// Cluster is ClusterHex as a number.
	Cluster    uint64 `json:"-"`
	ClusterHex string `json:"cluster"`
	// Snapshots is the folder for received databases. It is optional.
	Snapshots string `json:"snapshots"`
	// TLS is nil for a link without it.
	TLS *TLS `json:"tls"`
}

// TLS names the files of a member.
type TLS struct {
	Cert string `json:"cert"`
	Key  string `json:"key"`
	CA   string `json:"ca"`
	// Auto is the folder for a certificate that the member generates, as etcd does for --peer-auto-tls. Then there
	// are no other files.
	Auto string `json:"auto"`
}

// Link is a rafthttp.Transport with one peer, behind etcd's listener. The messages of a load are made
// beforehand, so that sending them costs only what rafthttp costs.
type Link interface {
	// URL returns the address of the listener.
	URL() string
	// Connect adds the peer and starts to serve. A remote has no streams, so that each message is a request.
	Connect(url string, remote bool) error
	// Prepare makes the messages that SendApp and SendAnswer send.
	Prepare(Rings)
	// SendApp sends the n-th MsgApp of the load.
	SendApp(n uint64)
	// SendAnswer sends the answer that accepts all entries up to index.
	SendAnswer(index uint64)
	Send(*Message)
	// SendSnapshot sends a MsgSnap and the file behind it. The channel receives true if the peer has accepted it.
	SendSnapshot(m *Message, database *os.File, bytes int64) <-chan bool
	// Drop closes every accepted connection.
	Drop()
	Stop()
}

// connectTimeout is how long connect waits for the streams. The other end may learn of its peer later.
const connectTimeout = 30 * time.Second

// TransportMain runs the transport program.
func TransportMain(listen func(Config, *End) (Link, error)) {
	t := NewTransport(listen)
	runLines("transport", t.Answer, t.stop)
}

// Transport answers the lines.
type Transport struct {
	listen func(Config, *End) (Link, error)
	end    *End
}

func NewTransport(listen func(Config, *End) (Link, error)) *Transport {
	return &Transport{listen: listen}
}

func (t *Transport) Answer(line []byte) any { return answer(line, t.do) }

func (t *Transport) do(op string, line []byte) (any, error) {
	if op == "start" {
		return t.start(line)
	}
	if t.end == nil {
		return nil, errors.New(`the first op is "start"`)
	}
	switch op {
	case "connect":
		return struct{}{}, t.connect(line)
	case "answer":
		return struct{}{}, t.end.follow(line)
	case "run":
		return t.end.run(line)
	case "usage":
		return t.end.usage()
	case "exchange":
		return struct{}{}, t.end.exchange(line)
	case "snapshot":
		return struct{}{}, t.end.snapshot(line)
	case "received":
		return t.end.digested(line, &t.end.received)
	case "sent":
		return t.end.digested(line, &t.end.sent)
	case "kill_connections":
		t.end.streams.forgetWriters()
		t.end.link.Drop()
		return struct{}{}, nil
	case "stop":
		return stopped{}, t.stop()
	}
	return nil, fmt.Errorf("no such op: %q", op)
}

func (t *Transport) start(line []byte) (_ any, err error) {
	if t.end != nil {
		return nil, errors.New("already started")
	}
	var config Config
	if err := json.Unmarshal(line, &config); err != nil {
		return nil, err
	}
	if config.Cluster, err = strconv.ParseUint(config.ClusterHex, 16, 64); err != nil {
		return nil, err
	}
	if config.ID == 0 || config.Peer == 0 || config.ID == config.Peer {
		return nil, errors.New("id and peer are two different numbers other than 0")
	}
	end := newEnd(config)
	if end.link, err = t.listen(config, end); err != nil {
		return nil, err
	}
	t.end = end
	return startedAt(end.link.URL()), nil
}

func (t *Transport) connect(line []byte) error {
	var cmd struct {
		URL string `json:"url"`
		// Posts is true if the peer refuses streams, so that rafthttp posts each message.
		Posts bool `json:"posts"`
		// ByRequests makes the peer a remote, which has no streams. Messages may overtake each other.
		ByRequests bool `json:"by_requests"`
	}
	if err := json.Unmarshal(line, &cmd); err != nil {
		return err
	}
	if err := t.end.link.Connect(cmd.URL, cmd.ByRequests); err != nil {
		return err
	}
	t.end.posts = cmd.Posts || cmd.ByRequests
	if t.end.posts {
		return nil
	}
	return t.end.streams.wait(connectTimeout)
}

func (t *Transport) stop() error {
	if t.end != nil {
		t.end.link.Stop()
		t.end = nil
	}
	return nil
}
