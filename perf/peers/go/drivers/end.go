// One end of the link. rafthttp calls it from its goroutines.

package drivers

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// End counts, checks and answers messages. It allocates nothing while a load runs.
type End struct {
	Config
	link    Link
	streams streams
	// posts is true if there are no streams.
	posts bool
	// dropped is atomic because rafthttp reports drops from within Send, while mu is locked.
	dropped atomic.Uint64

	mu sync.Mutex
	// These count since the start. bad counts messages with a wrong sender or addressee.
	messages, payload, bad uint64
	// failure is the first error of the last load.
	failure error
	// At most one of these two is set. If none is, received messages are digested.
	leader         *leader
	follower       *follower
	received, sent digests
}

func newEnd(config Config) *End {
	return &End{Config: config, received: newDigests(), sent: newDigests()}
}

// Arrival describes a received message for a load.
type Arrival struct {
	Type                  MessageType
	From, To, Term, Index uint64
	Entries               int
	// PayloadBytes is the length of all entries' data.
	PayloadBytes int
	// Regular is true if the entries' indexes follow Index, and their payloads have the same length.
	Regular bool
}

// Arrived handles a message. It returns true if the caller must pass the message to Record.
func (e *End) Arrived(a Arrival) (record bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.messages++
	e.payload += uint64(a.PayloadBytes)
	if a.To != e.ID || a.From != e.Peer {
		e.bad++
	}
	switch {
	case e.failure != nil:
		// The message belongs to a load that has ended.
		return false
	case e.follower != nil:
		e.fail(e.follower.take(a, e.link))
	case e.leader != nil:
		e.fail(e.leader.take(a, e.link))
	default:
		return true
	}
	return false
}

// Record adds a message to the digest.
func (e *End) Record(m *Message) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.fail(e.received.add(m))
}

// Unreachable counts a message that rafthttp did not send.
func (e *End) Unreachable() { e.dropped.Add(1) }

// Critical reports an error that would stop etcd.
func (e *End) Critical(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.fail(err)
}

// fail keeps the first error that is not nil. The caller holds mu.
func (e *End) fail(err error) { e.failure = cmp.Or(e.failure, err) }

// Logged handles a line of rafthttp's log. Only the log tells when a stream connects or is lost, and when a received
// message is dropped.
func (e *End) Logged(l Log) {
	if l.Message == "dropped internal Raft message since receiving buffer is full (overloaded network)" ||
		l.Message == "dropped Raft message since receiving buffer is full (overloaded network)" {
		e.dropped.Add(1)
	}
	e.streams.logged(l)
}

// Log is a line of rafthttp's log.
type Log struct {
	Message, Writer, Reader string
	// Peer is the peer's id as etcd prints it.
	Peer string
	// Warning is true for warnings and errors.
	Warning bool
	Error   string
}

// follower answers the MsgApps of a load.
type follower struct {
	every, taken uint64
	unordered    bool
	// The next message must have this index, and payloads of this length.
	index        uint64
	payloadBytes int
}

// follow starts or stops answering a load.
func (e *End) follow(line []byte) error {
	var cmd struct {
		Every uint64 `json:"every"`
	}
	if err := json.Unmarshal(line, &cmd); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.leader != nil {
		return errors.New("this end runs a load")
	}
	e.failure = nil
	e.follower = nil
	if cmd.Every > 0 {
		e.link.Prepare(Rings{Answers: 2 * windowMax})
		e.follower = &follower{every: cmd.Every, unordered: e.posts}
	}
	return nil
}

// take checks and answers a message. Unexpected entries end the load.
func (f *follower) take(a Arrival, link Link) error {
	if a.Index == loadIndex-1 || f.unordered {
		// A new load starts, or any message may be next.
		f.taken, f.index = 0, a.Index
		f.payloadBytes = a.PayloadBytes / max(a.Entries, 1)
	}
	if a.Type != MsgApp || a.Term != loadTerm || a.Index != f.index || a.Entries == 0 ||
		!a.Regular || a.PayloadBytes != a.Entries*f.payloadBytes {
		return fmt.Errorf("after entry %d, %+v arrived", f.index, a)
	}
	f.index += uint64(a.Entries)
	f.taken++
	if f.taken%f.every == 0 {
		link.SendAnswer(f.index)
	}
	return nil
}

// streams tracks the four streams of a link in rafthttp's log. Of each kind there is one that this end reads and one
// that it writes.
type streams struct {
	mu   sync.Mutex
	up   map[string]bool
	lost uint64
	// warning is the last warning. It explains why a stream does not connect.
	warning string
}

const (
	reads         = "reads "
	writes        = "writes "
	msgAppStream  = "stream MsgApp v2"
	messageStream = "stream Message"
)

func (s *streams) logged(l Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.Warning {
		s.warning = l.Message + ": " + l.Error
	}
	name := reads + l.Reader
	if l.Writer != "" {
		name = writes + l.Writer
	}
	if s.up == nil {
		s.up = make(map[string]bool)
	}
	switch l.Message {
	case "established TCP streaming connection with remote peer":
		s.up[name] = true
	case "lost TCP streaming connection with remote peer",
		"closed TCP streaming connection with remote peer":
		// A stream that is replaced is closed before the new one is established.
		s.up[name] = false
		s.lost++
	}
}

// forgetWriters is called before the connections are closed. rafthttp notices that only when it writes.
func (s *streams) forgetWriters() {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.up, writes+msgAppStream)
	delete(s.up, writes+messageStream)
}

// missing returns the streams in the given directions that are not connected.
func (s *streams) missing(directions ...string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var names []string
	for _, direction := range directions {
		for _, kind := range []string{msgAppStream, messageStream} {
			if !s.up[direction+kind] {
				names = append(names, direction+kind)
			}
		}
	}
	return names
}

func (s *streams) losses() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost
}

func (s *streams) wait(timeout time.Duration) error {
	for end := time.Now().Add(timeout); ; time.Sleep(5 * time.Millisecond) {
		missing := s.missing(reads, writes)
		if len(missing) == 0 {
			return nil
		}
		if time.Now().After(end) {
			s.mu.Lock()
			defer s.mu.Unlock()
			return fmt.Errorf("these streams are not connected: %q; the last warning is %q", missing, s.warning)
		}
	}
}
