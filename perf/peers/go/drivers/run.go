// The load on the transport. The leading end keeps a window of MsgApps in flight, and the following end answers
// them. The window is smaller than rafthttp's queues, so nothing is dropped.

package drivers

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"
)

const (
	loadTerm = 5
	// loadIndex is the index of a load's first entry.
	loadIndex = 1_000_001
	// rafthttp queues 4096 messages.
	windowMax = 4000
	// stallTimeout is how long a load may wait for an answer.
	stallTimeout = 10 * time.Second
)

// Rings says how many messages of a load are made beforehand.
type Rings struct {
	// Apps is the number of MsgApps that SendApp uses in turn. They share the payloads. Their indexes are set
	// before each is sent.
	Apps     int
	Payloads []Bytes
	// Answers is the number of answers that SendAnswer uses in turn.
	Answers int
}

// App returns a MsgApp of the load.
func (e *End) App(payloads []Bytes) *Message {
	m := &Message{Type: MsgApp, To: e.Peer, From: e.ID, Term: loadTerm, LogTerm: loadTerm,
		Index: loadIndex - 1, Commit: loadIndex - 1}
	for i, data := range payloads {
		m.Entries = append(m.Entries, Entry{Term: loadTerm, Index: loadIndex + uint64(i), Data: data})
	}
	return m
}

// Answer returns the MsgAppResp of the load.
func (e *End) Answer() *Message {
	return &Message{Type: MsgAppResp, To: e.Peer, From: e.ID, Term: loadTerm}
}

// AppIndex returns the index before the entries of the n-th MsgApp.
func AppIndex(n uint64, entries int) uint64 { return loadIndex - 1 + n*uint64(entries) }

type runCommand struct {
	Entries    int    `json:"entries"`
	Bytes      int    `json:"bytes"`
	Window     uint64 `json:"window"`
	Answers    string `json:"answers"`
	Messages   uint64 `json:"messages"`
	DurationMS int    `json:"duration_ms"`
	WarmupMS   int    `json:"warmup_ms"`
	Seed       uint64 `json:"seed"`
}

// Ran is the answer to run. It covers the measured part only.
type Ran struct {
	Messages uint64     `json:"messages"`
	Seconds  float64    `json:"seconds"`
	RTT      *RoundTrip `json:"rtt_us"`
	Usage    RunUsage   `json:"usage"`
}

// RoundTrip has the times from before a MsgApp is sent until its answer is received.
type RoundTrip struct {
	P50  float64 `json:"p50"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
}

// RunUsage is what this end used.
type RunUsage struct {
	CPUUS          int64  `json:"cpu_us"`
	Allocations    uint64 `json:"allocations"`
	AllocatedBytes uint64 `json:"allocated_bytes"`
}

func (cmd *runCommand) check() error {
	switch {
	case cmd.Entries < 1 || cmd.Entries > entriesMax:
		return fmt.Errorf("entries must lie in 1..=%d", entriesMax)
	case cmd.Bytes < 0 || cmd.Bytes*cmd.Entries > messageBytesMax:
		return fmt.Errorf("a message is limited to %d bytes", messageBytesMax)
	case cmd.Window < 1 || cmd.Window > windowMax:
		return fmt.Errorf("window must lie in 1..=%d", windowMax)
	case cmd.DurationMS < 0 || cmd.DurationMS > durationMSMax ||
		cmd.WarmupMS < 0 || cmd.WarmupMS > durationMSMax:
		return fmt.Errorf("duration_ms and warmup_ms must lie in 0..=%d", durationMSMax)
	case cmd.DurationMS == 0 && cmd.Messages == 0:
		return errors.New("messages or duration_ms is missing")
	case cmd.Answers == "round_trip" && cmd.Window != 1:
		return errors.New("a round trip is a window of 1")
	case cmd.Answers != "every" && cmd.Answers != "sparse" && cmd.Answers != "round_trip":
		return fmt.Errorf("unknown answers: %q", cmd.Answers)
	}
	return nil
}

// leader keeps the window full. It sends from within rafthttp's call with an answer, which saves waking another
// goroutine.
type leader struct {
	// Each answer is for every messages.
	entries, window, every uint64
	sent, answered         uint64
	// unordered is true if answers may overtake each other. They are only counted then.
	unordered bool
	// The measured part lasts from since to until. It ends early when last messages are answered.
	measuring    bool
	base, last   uint64
	since, until time.Time
	// stopping means that only messages which the next answer needs are sent.
	stopping bool
	drained  chan struct{}
	// trips has the round trips if timed is set.
	trips  []uint32
	timed  bool
	sentAt time.Time
}

func (e *End) run(line []byte) (*Ran, error) {
	cmd := runCommand{Entries: 1, Bytes: 64, Window: 1024, Answers: "every", DurationMS: 2000,
		WarmupMS: 200, Seed: 1}
	if err := parse(line, &cmd); err != nil {
		return nil, err
	}
	if missing := e.streams.missing(reads, writes); len(missing) > 0 && !e.posts {
		return nil, fmt.Errorf("these streams are not connected: %q", missing)
	}
	l, err := e.lead(&cmd)
	if err != nil {
		return nil, err
	}
	ran, err := e.measure(&cmd, l)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.leader = nil
	e.fail(err)
	// The first failure explains later ones.
	if e.failure != nil {
		return nil, e.failure
	}
	return ran, nil
}

// lead prepares a load.
func (e *End) lead(cmd *runCommand) (*leader, error) {
	payloads := randomPayloads(cmd.Seed, cmd.Entries, cmd.Bytes)
	l := &leader{entries: uint64(cmd.Entries), window: cmd.Window, every: 1, unordered: e.posts,
		drained: make(chan struct{})}
	if cmd.Answers == "sparse" {
		l.every = max(cmd.Window/4, 1)
	}
	if cmd.Answers == "round_trip" {
		// A round trip takes longer than 10 µs.
		l.timed = true
		l.trips = make([]uint32, 0, 100*cmd.DurationMS+int(min(cmd.Messages, 1<<24)))
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.follower != nil {
		return nil, errors.New("this end answers a load; end that with {\"op\":\"answer\",\"every\":0}")
	}
	// The goroutine that wrote a message may still use it after the answer. So each message rests for a
	// window of others.
	apps := max(2*int(cmd.Window), 16)
	if e.posts {
		// Requests overtake each other. One may wait for a processor while many windows pass it.
		apps = 2 * windowMax
	}
	e.link.Prepare(Rings{Apps: apps, Payloads: payloads})
	e.failure = nil
	e.leader = l
	return l, nil
}

func (e *End) measure(cmd *runCommand, l *leader) (*Ran, error) {
	dropped, lost := e.dropped.Load(), e.streams.losses()
	watch := func(done <-chan struct{}, limit time.Duration) error {
		return e.watch(l, done, limit, func() error {
			if n := e.dropped.Load() - dropped; n > 0 {
				return fmt.Errorf("rafthttp dropped %d messages", n)
			}
			if e.streams.losses() != lost {
				return errors.New("a stream was lost")
			}
			return nil
		})
	}
	runtime.GC()
	e.mu.Lock()
	l.fill(e.link)
	e.mu.Unlock()
	if err := watch(nil, time.Duration(cmd.WarmupMS)*time.Millisecond); err != nil {
		return nil, err
	}

	var done chan struct{}
	limit := time.Duration(cmd.DurationMS) * time.Millisecond
	before := CurrentUsage()
	e.mu.Lock()
	l.measuring, l.base, l.since = true, l.answered, time.Now()
	if cmd.Messages > 0 {
		l.last = l.base + cmd.Messages
		done, limit = l.drained, durationMSMax*time.Millisecond
	}
	e.mu.Unlock()
	if err := watch(done, limit); err != nil {
		return nil, err
	}
	e.mu.Lock()
	if l.measuring {
		l.finish(time.Now())
	}
	ran := &Ran{Messages: l.last - l.base, Seconds: l.until.Sub(l.since).Seconds()}
	e.mu.Unlock()
	ran.Usage = CurrentUsage().Since(before)
	if err := watch(l.drained, stallTimeout); err != nil {
		return nil, err
	}
	if l.timed {
		ran.RTT = roundTrip(l.trips)
	}
	return ran, nil
}

// watch waits for done or for the end of the time. It calls check each second.
func (e *End) watch(l *leader, done <-chan struct{}, limit time.Duration, check func() error) error {
	end := time.After(limit)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	moved := time.Now()
	var answered uint64
	for {
		ended := false
		select {
		case <-done:
			ended = true
		case <-end:
			if done != nil {
				return errors.New("out of time")
			}
			ended = true
		case <-tick.C:
		}
		e.mu.Lock()
		failure, now := e.failure, l.answered
		e.mu.Unlock()
		if failure != nil {
			return failure
		}
		if err := check(); err != nil {
			return err
		}
		if ended {
			return nil
		}
		if now != answered {
			moved, answered = time.Now(), now
		} else if time.Since(moved) > stallTimeout {
			return fmt.Errorf("no answer in %v after %d messages", stallTimeout, now)
		}
	}
}

// take handles an answer. The caller of this and of the methods below holds the end's mutex.
func (l *leader) take(a Arrival, link Link) error {
	n := (a.Index - (loadIndex - 1)) / l.entries
	isExpected := AppIndex(n, int(l.entries)) == a.Index && n > l.answered
	if l.unordered {
		n, isExpected = l.answered+1, true
	}
	if a.Type != MsgAppResp || !isExpected || n > l.sent {
		return fmt.Errorf("%d messages were sent and %d answered, and then %+v arrived", l.sent, l.answered, a)
	}
	l.answered = n
	if l.measuring {
		if l.timed {
			took := time.Since(l.sentAt).Nanoseconds()
			l.trips = append(l.trips, uint32(min(took, 1<<32-1)))
		}
		if l.last > 0 && n >= l.last {
			l.finish(time.Now())
		}
	}
	l.fill(link)
	if l.stopping && l.answered == l.sent {
		close(l.drained)
	}
	return nil
}

// fill sends until the window is full, or at the end until the next answer is due.
func (l *leader) fill(link Link) {
	for l.sent-l.answered < l.window && !(l.stopping && l.sent%l.every == 0) {
		if l.timed {
			l.sentAt = time.Now()
		}
		link.SendApp(l.sent)
		l.sent++
	}
}

// finish ends the measured part.
func (l *leader) finish(now time.Time) {
	l.measuring, l.stopping = false, true
	l.last, l.until = l.answered, now
}

func (u RunUsage) Since(before RunUsage) RunUsage {
	return RunUsage{u.CPUUS - before.CPUUS, u.Allocations - before.Allocations,
		u.AllocatedBytes - before.AllocatedBytes}
}

func roundTrip(trips []uint32) *RoundTrip {
	if len(trips) == 0 {
		return nil
	}
	slices.Sort(trips)
	at := func(permille int) float64 {
		return float64(trips[(len(trips)-1)*permille/1000]) / 1e3
	}
	return &RoundTrip{P50: at(500), P99: at(990), P999: at(999)}
}
