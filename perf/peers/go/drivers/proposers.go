// The load on a cluster. Proposers put keys, either each as soon as its last put is done, or at a given rate.

package drivers

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	proposersMax = 4096
	// keysMax follows from keys of eight digits.
	keysMax       = 100_000_000
	valueBytesMax = 1 << 20
	rateMax       = 10_000_000
	// drainTimeout is for the puts in flight when the time is up.
	drainTimeout = 30 * time.Second
)

type proposeCommand struct {
	Proposers   int    `json:"proposers"`
	ValueBytes  int    `json:"value_bytes"`
	Keys        uint64 `json:"keys"`
	DurationMS  int    `json:"duration_ms"`
	Rate        uint64 `json:"rate"`
	Seed        uint64 `json:"seed"`
	SampleEvery uint64 `json:"sample_every"`
}

func (cmd *proposeCommand) check() error {
	switch {
	case cmd.Proposers < 1 || cmd.Proposers > proposersMax:
		return fmt.Errorf("proposers must lie in 1..=%d", proposersMax)
	case cmd.ValueBytes < 0 || cmd.ValueBytes > valueBytesMax:
		return fmt.Errorf("value_bytes must lie in 0..=%d", valueBytesMax)
	case cmd.Keys < 1 || cmd.Keys > keysMax:
		return fmt.Errorf("keys must lie in 1..=%d", keysMax)
	case cmd.DurationMS < 1 || cmd.DurationMS > durationMSMax:
		return fmt.Errorf("duration_ms must lie in 1..=%d", durationMSMax)
	case cmd.Rate > rateMax:
		return fmt.Errorf("rate must lie in 0..=%d", rateMax)
	case cmd.SampleEvery != 0:
		return errors.New("sample_every must be 0: etcd cannot sample the phases of a commit")
	}
	return nil
}

// Proposed is the answer to run.
type Proposed struct {
	Ops uint64 `json:"ops"`
	// Seconds is the time from the start of the first put to the end of the last one.
	Seconds   float64     `json:"seconds"`
	Histogram [][2]uint64 `json:"histogram"`
	MaxNS     uint64      `json:"max_ns"`
	Usage     RunUsage    `json:"usage"`
}

type propose func(ctx context.Context, key, value []byte) error

// Operation makes the next request of one proposer or client, and waits for the answer.
type Operation func(ctx context.Context) error

// proposing is a running load.
type proposing struct {
	length time.Duration
	// operationsMax ends the load before its length, unless it is 0.
	operationsMax uint64
	operations    atomic.Uint64
	began         time.Time
	latencies     latencies
	schedule      *schedule
	// failure is the first error. It ends the load.
	failed  atomic.Bool
	failure error
	cancel  context.CancelFunc
}

func runProposers(line []byte, put propose) (any, error) {
	cmd := proposeCommand{Proposers: 1, ValueBytes: 256, Keys: 10_000, DurationMS: 1000, Seed: 1}
	if err := parse(line, &cmd); err != nil {
		return nil, err
	}
	proposers := make([]Operation, cmd.Proposers)
	for number := range proposers {
		r := random(cmd.Seed, uint64(number))
		key, value := make([]byte, 8), []byte(r.bytes(cmd.ValueBytes))
		proposers[number] = func(ctx context.Context) error {
			digits(key, r.next()%cmd.Keys)
			// All values differ, so that a missing put changes the state.
			stamp(value, r.next())
			return put(ctx, key, value)
		}
	}
	p := proposing{length: time.Duration(cmd.DurationMS) * time.Millisecond}
	return p.run(proposers, cmd.Rate)
}

// run repeats each operation on a goroutine of its own.
func (p *proposing) run(operations []Operation, rate uint64) (answer Proposed, err error) {
	if rate > 0 {
		p.schedule = &schedule{rate: rate}
		if p.schedule.alarm, err = newAlarm(); err != nil {
			return answer, err
		}
		defer p.schedule.alarm.close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), p.length+drainTimeout)
	defer cancel()
	p.cancel = cancel
	before := CurrentUsage()
	p.began = time.Now()
	var all sync.WaitGroup
	for _, operation := range operations {
		all.Go(func() { p.repeat(ctx, operation) })
	}
	all.Wait()
	took := time.Since(p.began)
	answer = Proposed{Usage: CurrentUsage().Since(before), Seconds: took.Seconds(), MaxNS: p.latencies.max.Load()}
	answer.Ops, answer.Histogram = p.latencies.histogram()
	return answer, p.failure
}

func (p *proposing) fail(err error) {
	if p.failed.CompareAndSwap(false, true) {
		p.failure = err
		p.cancel()
	}
}

func (p *proposing) repeat(ctx context.Context, operation Operation) {
	// next returns when the next put starts, for its latency.
	next := p.closed
	if p.schedule != nil {
		next = p.open
	}
	var ended time.Time
	for p.operationsMax == 0 || p.operations.Add(1) <= p.operationsMax {
		began, ok := next(ended)
		if !ok || p.failed.Load() {
			return
		}
		if err := operation(ctx); err != nil {
			p.fail(err)
			return
		}
		ended = time.Now()
		p.latencies.add(ended.Sub(began))
	}
}

// closed starts a put when the last one has ended.
func (p *proposing) closed(ended time.Time) (time.Time, bool) {
	if ended.IsZero() {
		ended = p.began
	}
	return ended, ended.Sub(p.began) < p.length
}

// open starts a put when it is due. It returns that time even if all proposers were busy then.
func (p *proposing) open(time.Time) (time.Time, bool) {
	due, ok, err := p.schedule.next(p.began, p.length)
	if err != nil {
		p.fail(err)
		return due, false
	}
	return due, ok
}

func digits(key []byte, n uint64) {
	for i := len(key) - 1; i >= 0; i-- {
		key[i] = '0' + byte(n%10)
		n /= 10
	}
}

func stamp(value []byte, n uint64) {
	for i := range min(len(value), 8) {
		value[i] = byte(n >> (8 * i))
	}
}

// schedule says when puts at a rate are due. A proposer that takes the next put waits with the mutex locked and then
// proposes at once, so that no other goroutine must be woken.
type schedule struct {
	rate  uint64
	mu    sync.Mutex
	taken uint64
	alarm *alarm
}

func (s *schedule) next(began time.Time, length time.Duration) (due time.Time, ok bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	after := time.Duration(s.taken/s.rate)*time.Second +
		time.Duration(s.taken%s.rate)*time.Second/time.Duration(s.rate)
	if after >= length {
		return due, false, nil
	}
	s.taken++
	due = began.Add(after)
	return due, true, s.alarm.wait(time.Until(due))
}
