// Two ends of the transport program in one process, over real sockets.

package transport

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftwire/perf/peers/drivers"
	. "raftwire/perf/peers/testkit"
)

type ends struct {
	t    *testing.T
	all  [2]*drivers.Transport
	urls [2]string
}

func TestTransport(t *testing.T) {
	e := &ends{t: t}
	folder := t.TempDir()
	for i := range e.all {
		e.all[i] = drivers.NewTransport(Listen)
		e.urls[i] = e.ok(i, `{"op":"start","id":%d,"peer":%d,"cluster":"cdf818194e3a8c32","snapshots":%q}`,
			i+1, 2-i, folder)["url"].(string)
	}
	e.connect()
	e.snapshot(folder)
	t.Run("loads", e.loads)
	e.t = t
	e.ok(1, `{"op":"answer","every":0}`)
	const batch = 400
	for round := range 2 {
		for _, stream := range []string{"msgapp", "message"} {
			for from := range e.all {
				e.exchange(stream, from, batch*round, batch)
			}
		}
		if round == 0 {
			e.ok(0, `{"op":"kill_connections"}`)
			e.ok(1, `{"op":"kill_connections"}`)
			e.connect()
		}
	}
	for i := range e.all {
		if got := e.ok(i, `{"op":"usage"}`); got["dropped"].(float64) != 0 || got["received"].(float64) < 4*batch {
			t.Errorf("end %d used %v", i, got)
		}
		e.ok(i, `{"op":"stop"}`)
	}
}

func (e *ends) snapshot(folder string) {
	e.t.Helper()
	sent := []byte(strings.Repeat("database", 100_000))
	path := filepath.Join(folder, "sent")
	Check(os.WriteFile(path, sent, 0o600))
	e.ok(0, `{"op":"snapshot","path":%q,"index":16}`, path)
	got, err := os.ReadFile(filepath.Join(folder, "0000000000000010.snap.db"))
	if err != nil || !bytes.Equal(got, sent) {
		e.t.Fatalf("%d bytes arrived: %v", len(got), err)
	}
}

// connect asks both ends at the same time, because each waits for the other.
func (e *ends) connect() {
	e.t.Helper()
	done := make(chan string)
	for i := range e.all {
		go func() {
			done <- Ask(e.all[i], `{"op":"connect","url":%q}`, e.urls[1-i])
		}()
	}
	for range e.all {
		if got := <-done; got != "{}" {
			e.t.Fatal(got)
		}
	}
}

func (e *ends) loads(t *testing.T) {
	e.t = t
	for _, load := range []struct {
		entries, bytes, window, every int
		answers                       string
	}{{1, 64, 1024, 1, "every"}, {1, 64, 1024, 256, "sparse"}, {3, 100, 10, 2, "sparse"},
		{8, 1024, 64, 1, "every"}, {1, 64, 1, 1, "round_trip"}} {
		e.ok(1, `{"op":"answer","every":%d}`, load.every)
		before := e.ok(1, `{"op":"usage"}`)
		got := e.ok(0, `{"op":"run","entries":%d,"bytes":%d,"window":%d,"answers":%q,"messages":2000,"warmup_ms":5}`,
			load.entries, load.bytes, load.window, load.answers)
		after := e.ok(1, `{"op":"usage"}`)
		messages := after["received"].(float64) - before["received"].(float64)
		payload := after["received_payload_bytes"].(float64) - before["received_payload_bytes"].(float64)
		if n := got["messages"].(float64); n < 2000 || messages < n ||
			payload != messages*float64(load.entries*load.bytes) {
			t.Errorf("%+v gave %v, and %v messages of %v bytes arrived", load, got, messages, payload)
		}
		if (got["rtt_us"] != nil) != (load.answers == "round_trip") {
			t.Errorf("%+v took %v", load, got["rtt_us"])
		}
	}
	if got := Ask(e.all[0], `{"op":"exchange","stream":"msgapp","count":4097}`); !strings.Contains(got, "limited to 4096") {
		t.Error(got)
	}
}

func (e *ends) exchange(stream string, from, first, count int) {
	e.t.Helper()
	e.ok(from, `{"op":"exchange","stream":%q,"seed":7,"from":%d,"count":%d}`, stream, first, count)
	sent := Ask(e.all[from], `{"op":"sent","stream":%q}`, stream)
	var got string
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if got = Ask(e.all[1-from], `{"op":"received","stream":%q}`, stream); got == sent {
			return
		}
	}
	e.t.Fatalf("%s was sent, and received %s", sent, got)
}

func (e *ends) ok(end int, format string, args ...any) map[string]any {
	e.t.Helper()
	return OK(e.t, e.all[end], format, args...)
}
