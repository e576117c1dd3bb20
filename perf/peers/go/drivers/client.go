// The commands of the client program.

package drivers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// ErrWrong marks a response that a correct cluster cannot give.
var ErrWrong = errors.New("wrong answer")

// ClientLoad is the body of connect.
type ClientLoad struct {
	Operation string `json:"operation"`
	// Members has the URL of each member. The connections go to them in turn.
	Members     []string `json:"members"`
	Connections int      `json:"connections"`
	// Certificate is the file that clients trust. It is empty without TLS.
	Certificate string `json:"certificate"`
	Clients     int    `json:"clients"`
	ValueBytes  int    `json:"value_bytes"`
	// Keys is the number of keys that put uses, or of the objects that are stored below Prefix.
	Keys   int    `json:"keys"`
	Prefix string `json:"prefix"`
	Seed   uint64 `json:"seed"`
}

// Clients are the connected clients of a load.
type Clients struct {
	// Each has the next operation of each client.
	Each []Operation
	// Settle waits until the watches have all updates. Compact waits, and then removes the versions that were old at the call.
	// Both are nil in a load without watches.
	Settle  Operation
	Compact func(ctx context.Context, after time.Duration) error
}

type clientRun struct {
	DurationMS int    `json:"duration_ms"`
	Operations uint64 `json:"operations"`
	Rate       uint64 `json:"rate"`
	// CompactMS is when a compaction begins. There is none if it is nil.
	CompactMS *int `json:"compact_ms"`
}

// ClientMain runs the client program. The connections end with it.
func ClientMain(connect func(context.Context, ClientLoad) (Clients, error)) {
	var clients Clients
	do := func(op string, line []byte) (_ any, err error) {
		switch op {
		case "connect":
			var load ClientLoad
			if err = json.Unmarshal(line, &load); err == nil {
				clients, err = connect(context.Background(), load)
			}
			return struct{}{}, err
		case "run":
			return clients.Run(line)
		case "stop":
			return stopped{}, nil
		}
		return nil, fmt.Errorf("unknown op %q", op)
	}
	runLines("client", func(line []byte) any { return answer(line, do) }, func() error { return nil })
}

// Run answers a line with the op run.
func (c Clients) Run(line []byte) (Proposed, error) {
	run := clientRun{DurationMS: 1000}
	if err := json.Unmarshal(line, &run); err != nil {
		return Proposed{}, err
	}
	if len(c.Each) == 0 {
		return Proposed{}, errors.New("connect must come first")
	}
	p := proposing{length: time.Duration(run.DurationMS) * time.Millisecond, operationsMax: run.Operations}
	ctx, cancel := context.WithTimeout(context.Background(), p.length+drainTimeout)
	defer cancel()
	compacted := make(chan error, 1)
	if c.Compact != nil && run.CompactMS != nil {
		go func() { compacted <- c.Compact(ctx, time.Duration(*run.CompactMS)*time.Millisecond) }()
	} else {
		compacted <- nil
	}
	answer, err := p.run(c.Each, run.Rate)
	if err == nil && c.Settle != nil {
		err = c.Settle(ctx)
		answer.Seconds = time.Since(p.began).Seconds()
	}
	return answer, errors.Join(err, <-compacted)
}
