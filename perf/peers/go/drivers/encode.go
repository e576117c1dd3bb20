// peer encode: writes the bytes that etcd writes for given messages on one connection.

package drivers

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
)

// Encode reads one message from each line. A line is a message, or an object with the key "message".
func Encode(c Codec, stream Stream, r io.Reader, w io.Writer) error {
	if !stream.valid() {
		return fmt.Errorf("unknown stream: %q", stream)
	}
	out := bufio.NewWriterSize(w, 1<<16)
	enc := c.NewEncoder(stream, out)
	number := 0
	err := eachLine(r, func(line []byte) error {
		number++
		m, err := parseMessage(line)
		if err == nil {
			err = enc.Encode(c.Native(m))
		}
		if err != nil {
			return fmt.Errorf("message %d: %w", number, err)
		}
		return nil
	})
	return cmp.Or(err, out.Flush())
}

func parseMessage(line []byte) (*Message, error) {
	var frame struct{ Message json.RawMessage }
	if err := json.Unmarshal(line, &frame); err != nil {
		return nil, err
	}
	if frame.Message != nil {
		line = frame.Message
	}
	m := new(Message)
	return m, json.Unmarshal(line, m)
}
