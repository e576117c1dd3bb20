// peer replay: passes any bytes to etcd's decoder.

package drivers

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

type replayLine struct {
	ID     json.RawMessage `json:"id"`
	Stream Stream          `json:"stream"`
	Local  uint64          `json:"local"`
	Remote uint64          `json:"remote"`
	Hex    Bytes           `json:"hex"`
}

// Replayed is the answer to one line.
type Replayed struct {
	ID     json.RawMessage `json:"id"`
	Frames []ReplayedFrame `json:"frames"`
	// Consumed is the offset after the last valid frame.
	Consumed int    `json:"consumed"`
	End      string `json:"end"`
	Error    string `json:"error"`
}

type ReplayedFrame struct {
	Kind    string   `json:"kind"`
	Message *Message `json:"message"`
}

// The ends of a replay. An io.EOF inside a frame is "eof" too, because etcd takes it for the end of the stream.
const (
	endEOF           = "eof"
	endUnexpectedEOF = "unexpected-eof"
	endError         = "error"
	endPanic         = "panic"
	endRefused       = "refused-to-allocate"
)

var frameKinds = []string{"linkHeartbeat", "AppEntries", "MsgApp"}

// Replay answers one line.
func Replay(c Codec, text []byte) any {
	var line replayLine
	if err := json.Unmarshal(text, &line); err != nil {
		return failure{err.Error()}
	}
	if !line.Stream.valid() {
		return failure{fmt.Sprintf("unknown stream: %q", line.Stream)}
	}
	answer := &Replayed{ID: line.ID, Frames: []ReplayedFrame{}}
	in := bytes.NewReader(line.Hex)
	dec := c.NewDecoder(line.Stream, in, line.Local, line.Remote)
	for {
		rest := line.Hex[answer.Consumed:]
		if why := refuse(line.Stream, rest, c.UnboundedRecursion()); why != "" {
			answer.End, answer.Error = endRefused, why
			return answer
		}
		m, err, panicked := decodeFrame(dec)
		switch {
		case panicked != nil:
			answer.End, answer.Error = endPanic, fmt.Sprint(panicked)
			return answer
		case err != nil:
			answer.End, answer.Error = endOf(err), err.Error()
			return answer
		}
		answer.Frames = append(answer.Frames, ReplayedFrame{frameKind(line.Stream, rest), m})
		// etcd's decoders read no more than they need.
		answer.Consumed = len(line.Hex) - in.Len()
	}
}

func decodeFrame(dec Decoder) (m *Message, err error, panicked any) {
	defer func() { panicked = recover() }()
	m, err = dec.Decode()
	return m, err, nil
}

func endOf(err error) string {
	switch {
	case err == io.EOF:
		return endEOF
	case errors.Is(err, io.ErrUnexpectedEOF):
		return endUnexpectedEOF
	}
	return endError
}

// frameKind returns the kind of a frame that was decoded.
func frameKind(stream Stream, frame []byte) string {
	if stream == MessageStream {
		return "message"
	}
	return frameKinds[frame[0]]
}
