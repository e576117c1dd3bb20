// Package testkit has what the tests of several packages need.
package testkit

import (
	"encoding/json"
	"fmt"
	"testing"
)

// Must returns the value, or panics with the error.
func Must[T any](value T, err error) T {
	Check(err)
	return value
}

// Check panics if there is an error.
func Check(err error) {
	if err != nil {
		panic(err)
	}
}

// Program answers lines of JSON.
type Program interface{ Answer(line []byte) any }

// Ask returns the answer to a line, as JSON.
func Ask(p Program, format string, args ...any) string {
	return string(Must(json.Marshal(p.Answer(fmt.Appendf(nil, format, args...)))))
}

// OK returns the keys of an answer. The test fails if the answer is an error.
func OK(t *testing.T, p Program, format string, args ...any) (answer map[string]any) {
	t.Helper()
	Check(json.Unmarshal([]byte(Ask(p, format, args...)), &answer))
	if answer["error"] != nil {
		t.Fatalf("the answer to %s is %v", fmt.Sprintf(format, args...), answer)
	}
	return answer
}
