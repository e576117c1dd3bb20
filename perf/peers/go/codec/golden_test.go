// Compares the codec with the golden vectors of the project.

package codec

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"raftwire/perf/peers/drivers"
	"raftwire/perf/peers/pb"
	. "raftwire/perf/peers/testkit"
)

// Each version must read the vectors of all versions, as in a rolling upgrade.
var files = []string{"golden-vectors.json", "golden-vectors-3.6.json", "golden-vectors-3.7.json"}

type session struct {
	Name   string
	Stream drivers.Stream
	Local  uint64
	Remote uint64
	Frames []frame
}

type frame struct {
	Kind    string
	Message *drivers.Message
	// Decoded is set where decoding does not give back Message.
	Decoded *drivers.Message
	Hex     drivers.Bytes
}

func TestGolden(t *testing.T) {
	for _, s := range load(t, "golden-vectors-"+pb.Version+".json") {
		t.Run("encode/"+s.Name, func(t *testing.T) { encode(t, s) })
	}
	for _, file := range files {
		for _, s := range load(t, file) {
			t.Run("decode/"+file+"/"+s.Name, func(t *testing.T) { decode(t, s) })
		}
	}
}

func load(t *testing.T, file string) []session {
	t.Helper()
	text := Must(os.ReadFile(filepath.Join("../../../../testdata/vectors", file)))
	var sessions []session
	Check(json.Unmarshal(text, &sessions))
	if len(sessions) == 0 {
		t.Fatalf("%s has no session", file)
	}
	return sessions
}

func encode(t *testing.T, s session) {
	var in, out bytes.Buffer
	var want []byte
	for _, f := range s.Frames {
		in.Write(Must(json.Marshal(f.Message)))
		in.WriteByte('\n')
		want = append(want, f.Hex...)
	}
	Check(drivers.Encode(Codec{}, s.Stream, &in, &out))
	if !bytes.Equal(out.Bytes(), want) {
		t.Errorf("got  %x\nwant %x", out.Bytes(), want)
	}
}

func decode(t *testing.T, s session) {
	var wire []byte
	for _, f := range s.Frames {
		wire = append(wire, f.Hex...)
	}
	got := replay(t, s.Stream, s.Local, s.Remote, wire)
	if got.End != "eof" || got.Error != "EOF" || got.Consumed != len(wire) {
		t.Errorf("end %q (%s) at %d of %d", got.End, got.Error, got.Consumed, len(wire))
	}
	if len(got.Frames) != len(s.Frames) {
		t.Fatalf("%d frames, not %d", len(got.Frames), len(s.Frames))
	}
	for i, f := range s.Frames {
		want := cmp.Or(f.Decoded, f.Message)
		if got.Frames[i].Kind != f.Kind {
			t.Errorf("frame %d: kind %s, not %s", i, got.Frames[i].Kind, f.Kind)
		}
		if g, w := Must(json.Marshal(got.Frames[i].Message)), Must(json.Marshal(want)); !bytes.Equal(g, w) {
			t.Errorf("frame %d\ngot  %s\nwant %s", i, g, w)
		}
	}
}

// replay sends a line as the program's standard input would.
func replay(t *testing.T, stream drivers.Stream, local, remote uint64, wire []byte) *drivers.Replayed {
	t.Helper()
	line := Must(json.Marshal(map[string]any{"id": t.Name(), "stream": stream, "local": local,
		"remote": remote, "hex": hex.EncodeToString(wire)}))
	got, ok := drivers.Replay(Codec{}, line).(*drivers.Replayed)
	if !ok {
		t.Fatalf("no answer to %s", line)
	}
	return got
}
