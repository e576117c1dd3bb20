// The exchange of generated messages. The digests of what was sent and of what arrived are equal if nothing was
// lost, changed or reordered.

package drivers

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"slices"
)

// Class names the messages of one stream. MsgApps have their own stream.
type Class string

const (
	classMsgApp  Class = "msgapp"
	classMessage Class = "message"
)

// streamCommand is the body of exchange, sent and received.
type streamCommand struct {
	Stream Class  `json:"stream"`
	From   uint64 `json:"from"`
	Count  uint64 `json:"count"`
	Seed   uint64 `json:"seed"`
	Each   bool   `json:"each"`
}

func (cmd *streamCommand) check() error {
	if cmd.Stream != classMsgApp && cmd.Stream != classMessage {
		return fmt.Errorf("unknown stream: %q", cmd.Stream)
	}
	return nil
}

// exchangeMax is how many messages rafthttp queues. It could drop more.
const exchangeMax = 4096

func (e *End) exchange(line []byte) error {
	var cmd streamCommand
	if err := parse(line, &cmd); err != nil {
		return err
	}
	if cmd.Count > exchangeMax {
		return fmt.Errorf("count is limited to %d, which is what rafthttp queues", exchangeMax)
	}
	if missing := e.streams.missing(writes); len(missing) > 0 && !e.posts {
		return fmt.Errorf("these streams are not connected: %q", missing)
	}
	dropped := e.dropped.Load()
	for n := cmd.From; n < cmd.From+cmd.Count; n++ {
		m := generate(cmd.Stream, cmd.Seed, n, e.ID, e.Peer)
		e.mu.Lock()
		err := e.sent.add(m)
		e.mu.Unlock()
		if err != nil {
			return err
		}
		e.link.Send(m)
	}
	if n := e.dropped.Load() - dropped; n > 0 && !e.posts {
		return fmt.Errorf("rafthttp dropped %d messages", n)
	}
	return nil
}

// Digested is the answer to received and sent.
type Digested struct {
	Count  uint64 `json:"count"`
	SHA256 string `json:"sha256"`
	// Bad counts received messages with a wrong sender or addressee.
	Bad uint64 `json:"bad"`
	// Each has the first 8 bytes of each message's digest, if the line asked for them.
	Each []uint64 `json:"each,omitempty"`
}

func (e *End) digested(line []byte, d *digests) (*Digested, error) {
	var cmd streamCommand
	if err := parse(line, &cmd); err != nil {
		return nil, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.failure != nil {
		return nil, e.failure
	}
	answer := d.of(cmd.Stream)
	if !cmd.Each {
		answer.Each = nil
	}
	if d == &e.received {
		answer.Bad = e.bad
	}
	return answer, nil
}

// digests are over the digests of messages, and these over the JSON form and a line feed. Proposals have their own
// digest, because rafthttp delivers them in another goroutine and does not keep their order among other messages.
type digests struct {
	apps, proposals, others digest
}

type digest struct {
	hash hash.Hash
	each []uint64
}

func newDigests() digests {
	return digests{digest{hash: sha256.New()}, digest{hash: sha256.New()}, digest{hash: sha256.New()}}
}

func (d *digests) add(m *Message) error {
	if m.IsLinkHeartbeat() {
		return errors.New("rafthttp delivered a link heartbeat")
	}
	line, err := json.Marshal(m)
	if err != nil {
		return err
	}
	of := &d.others
	switch m.Type {
	case MsgApp:
		of = &d.apps
	case MsgProp:
		of = &d.proposals
	}
	sum := sha256.Sum256(append(line, '\n'))
	of.hash.Write(sum[:])
	of.each = append(of.each, binary.BigEndian.Uint64(sum[:]))
	return nil
}

func (d *digests) of(class Class) *Digested {
	sum, each := d.apps.hash.Sum(nil), d.apps.each
	if class == classMessage {
		both := sha256.Sum256(d.proposals.hash.Sum(d.others.hash.Sum(nil)))
		sum, each = both[:], slices.Concat(d.others.each, d.proposals.each)
	}
	return &Digested{Count: uint64(len(each)), SHA256: hex.EncodeToString(sum), Each: each}
}
