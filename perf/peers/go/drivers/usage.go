// What this process has used since it started.

package drivers

import (
	"runtime"
	"syscall"
)

// Usage is the answer to usage.
type Usage struct {
	RunUsage
	Received             uint64 `json:"received"`
	Dropped              uint64 `json:"dropped"`
	ReceivedPayloadBytes uint64 `json:"received_payload_bytes"`
}

// usage returns an error if the last load failed.
func (e *End) usage() (*Usage, error) {
	used := CurrentUsage()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.failure != nil {
		return nil, e.failure
	}
	return &Usage{RunUsage: used, Received: e.messages, Dropped: e.dropped.Load(),
		ReceivedPayloadBytes: e.payload}, nil
}

// CurrentUsage returns what this process has used since it started.
func CurrentUsage() RunUsage {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	var used syscall.Rusage
	// This call fails only for invalid arguments.
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		panic(err)
	}
	return RunUsage{(used.Utime.Nano() + used.Stime.Nano()) / 1e3, memory.Mallocs, memory.TotalAlloc}
}
