// The codec benchmark. It encodes AppEntries to a writer that discards them, and decodes them from memory. The
// stream begins with a MsgApp that sets its index. That message is not measured.

package drivers

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"time"
)

// Serve answers one line of peer serve.
func Serve(c Codec, line []byte) any {
	return answer(line, func(op string, line []byte) (any, error) {
		if op != "bench" {
			return nil, fmt.Errorf("no such op: %q", op)
		}
		return bench(c, line)
	})
}

type benchCommand struct {
	What       string `json:"what"`
	Entries    int    `json:"entries"`
	Bytes      int    `json:"bytes"`
	DurationMS int    `json:"duration_ms"`
	Seed       uint64 `json:"seed"`
	Term       uint64 `json:"term"`
	// Index is the index of the first entry.
	Index uint64 `json:"index"`
}

// Measured is the answer to bench. Every figure is for one AppEntries. A MB is 1e6 bytes of stream.
type Measured struct {
	Messages              uint64  `json:"messages"`
	NsPerMessage          float64 `json:"ns_per_message"`
	AllocsPerMessage      float64 `json:"allocs_per_message"`
	AllocBytesPerMessage  float64 `json:"alloc_bytes_per_message"`
	StreamBytesPerMessage float64 `json:"stream_bytes_per_message"`
	MBPerS                float64 `json:"mb_per_s"`
	GCCycles              uint32  `json:"gc_cycles"`
}

// A pass repeats about 1 MiB of messages. They stay in the second or third level of the cache, as bytes do that
// were just read from a socket.
const (
	passBytes       = 1 << 20
	passMessagesMin = 4
	passMessagesMax = 256
	// These limits protect the machine from typing errors.
	messageBytesMax = 64 << 20
	entriesMax      = 1 << 16
	durationMSMax   = 600_000
	// countedMessages is the minimum for counting allocations.
	countedMessages = 256
)

// pass encodes or decodes the messages once. reset comes first.
type pass struct {
	messages int
	reset    func() error
	run      func() error
}

func bench(c Codec, line []byte) (*Measured, error) {
	cmd := benchCommand{Entries: 64, Bytes: 1024, DurationMS: 200, Seed: 1, Term: 5, Index: 1_000_000}
	if err := parse(line, &cmd); err != nil {
		return nil, err
	}
	sync, messages := cmd.load()
	stream, err := writeStream(c, sync, messages)
	if err != nil {
		return nil, err
	}
	var p pass
	if cmd.What == "encode" {
		p = encodePass(c, sync, messages)
	} else {
		p, err = decodePass(c, stream.Bytes(), messages)
		if err != nil {
			return nil, err
		}
		// Other live memory would make the garbage collector run less often.
		sync, messages = nil, nil
	}
	m, err := measure(p, time.Duration(cmd.DurationMS)*time.Millisecond)
	if err != nil {
		return nil, err
	}
	m.StreamBytesPerMessage = float64(stream.steady) / float64(p.messages)
	m.MBPerS = m.StreamBytesPerMessage / m.NsPerMessage * 1e3
	return m, nil
}

func (cmd *benchCommand) check() error {
	switch {
	case cmd.What != "encode" && cmd.What != "decode":
		return fmt.Errorf("no such thing to measure: %q", cmd.What)
	case cmd.Entries < 0 || cmd.Entries > entriesMax:
		return fmt.Errorf("entries must lie in 0..=%d", entriesMax)
	case cmd.Bytes < 0 || cmd.Bytes*max(cmd.Entries, 1) > messageBytesMax:
		return fmt.Errorf("a message is limited to %d bytes", messageBytesMax)
	case cmd.DurationMS < 1 || cmd.DurationMS > durationMSMax:
		return fmt.Errorf("duration_ms must lie in 1..=%d", durationMSMax)
	case cmd.Term == 0 || cmd.Index == 0:
		return errors.New("term and index begin at 1")
	}
	return nil
}

// load returns the MsgApp that sets the stream's index, and the messages of a pass. The entries of a message have
// different data. All messages share it.
func (cmd *benchCommand) load() (*Message, []*Message) {
	payloads := randomPayloads(cmd.Seed, cmd.Entries, cmd.Bytes)
	count := passBytes / (cmd.Entries*(cmd.Bytes+24) + 17)
	count = min(max(count, passMessagesMin), passMessagesMax)

	index := cmd.Index - 1
	sync := cmd.msgApp(index)
	messages := make([]*Message, count)
	for i := range messages {
		m := cmd.msgApp(index)
		for _, data := range payloads {
			index++
			m.Entries = append(m.Entries, Entry{Term: cmd.Term, Index: index, Data: data})
		}
		messages[i] = m
	}
	return sync, messages
}

func (cmd *benchCommand) msgApp(index uint64) *Message {
	return &Message{Type: MsgApp, To: 2, From: 1, Term: cmd.Term, LogTerm: cmd.Term,
		Index: index, Commit: index, Entries: List[Entry]{}}
}

type stream struct {
	bytes.Buffer
	// steady is the length without the first message.
	steady int
}

// writeStream fails if etcd does not write AppEntries.
func writeStream(c Codec, sync *Message, messages []*Message) (*stream, error) {
	s := new(stream)
	enc := c.NewEncoder(MsgAppV2, s)
	if err := enc.Encode(c.Native(sync)); err != nil {
		return nil, err
	}
	synced := s.Len()
	for _, m := range messages {
		start := s.Len()
		if err := enc.Encode(c.Native(m)); err != nil {
			return nil, err
		}
		if kind := s.Bytes()[start]; kind != 1 {
			return nil, fmt.Errorf("expected AppEntries, got a frame of kind %d", kind)
		}
	}
	s.steady = s.Len() - synced
	return s, nil
}

func encodePass(c Codec, sync *Message, messages []*Message) pass {
	first := c.Native(sync)
	ring := make([]Native, len(messages))
	for i, m := range messages {
		ring[i] = c.Native(m)
	}
	enc := c.NewEncoder(MsgAppV2, io.Discard)
	return pass{
		messages: len(ring),
		reset:    func() error { return enc.Encode(first) },
		run: func() error {
			for _, m := range ring {
				if err := enc.Encode(m); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func decodePass(c Codec, stream []byte, want []*Message) (pass, error) {
	in := bytes.NewReader(stream)
	dec := c.NewDecoder(MsgAppV2, in, want[0].To, want[0].From)
	p := pass{
		messages: len(want),
		reset: func() error {
			in.Reset(stream)
			return dec.Skip()
		},
	}
	count := len(want)
	p.run = func() error {
		for range count {
			if err := dec.Skip(); err != nil {
				return err
			}
		}
		return nil
	}
	if err := p.reset(); err != nil {
		return p, err
	}
	for i, m := range want {
		got, err := dec.Decode()
		if err != nil {
			return p, err
		}
		if !reflect.DeepEqual(got, m) {
			return p, fmt.Errorf("message %d changed when it was decoded", i)
		}
	}
	if in.Len() != 0 {
		return p, errors.New("the decoder left bytes behind")
	}
	return p, nil
}

func measure(p pass, duration time.Duration) (*Measured, error) {
	m := new(Measured)
	// Warm up.
	if _, _, err := p.timed(duration / 10); err != nil {
		return nil, err
	}
	if err := p.count(m); err != nil {
		return nil, err
	}
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	messages, elapsed, err := p.timed(duration)
	if err != nil {
		return nil, err
	}
	runtime.ReadMemStats(&after)
	m.Messages = messages
	m.NsPerMessage = float64(elapsed.Nanoseconds()) / float64(messages)
	m.GCCycles = after.NumGC - before.NumGC
	return m, nil
}

// timed runs whole passes. It does not count the time between them.
func (p *pass) timed(duration time.Duration) (messages uint64, elapsed time.Duration, err error) {
	for elapsed < duration || messages == 0 {
		if err := p.reset(); err != nil {
			return 0, 0, err
		}
		start := time.Now()
		if err := p.run(); err != nil {
			return 0, 0, err
		}
		elapsed += time.Since(start)
		messages += uint64(p.messages)
	}
	return messages, elapsed, nil
}

// count counts allocations. It does not measure time, because reading the statistics stops the world.
func (p *pass) count(m *Measured) error {
	var objects, size uint64
	messages := 0
	for messages < countedMessages && (messages == 0 || size < messageBytesMax) {
		if err := p.reset(); err != nil {
			return err
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if err := p.run(); err != nil {
			return err
		}
		runtime.ReadMemStats(&after)
		objects += after.Mallocs - before.Mallocs
		size += after.TotalAlloc - before.TotalAlloc
		messages += p.messages
	}
	m.AllocsPerMessage = float64(objects) / float64(messages)
	m.AllocBytesPerMessage = float64(size) / float64(messages)
	return nil
}

// splitmix is the generator SplitMix64, which is easy to write in any language.
type splitmix uint64

func (s *splitmix) next() uint64 {
	*s += 0x9e3779b97f4a7c15
	z := uint64(*s)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// bytes returns n bytes, the lowest byte of each word first.
func (s *splitmix) bytes(n int) Bytes {
	out := make(Bytes, 0, n+8)
	for len(out) < n {
		out = binary.LittleEndian.AppendUint64(out, s.next())
	}
	return out[:n:n]
}

// randomPayloads returns the data of the entries of a message.
func randomPayloads(seed uint64, entries, bytes int) []Bytes {
	random := splitmix(seed)
	payloads := make([]Bytes, entries)
	for i := range payloads {
		payloads[i] = random.bytes(bytes)
	}
	return payloads
}
