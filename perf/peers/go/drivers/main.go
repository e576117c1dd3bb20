// The commands of the peer program, and the lines of JSON that all programs answer.

package drivers

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
)

const usage = `usage: peer COMMAND

  version                             what this program is built from
  serve                               answers {"op":"bench",...} lines
  replay                              decodes {"id","stream","local","remote","hex"} lines
  encode --stream msgappv2|message    lines of messages to raw stream bytes

All but version read standard input to its end.
`

// Main runs the peer program.
func Main(c Codec) {
	var err error
	switch Command("peer") {
	case "serve":
		err = lines(func(line []byte) any { return Serve(c, line) })
	case "replay":
		err = lines(func(line []byte) any { return Replay(c, line) })
	case "encode":
		flags := flag.NewFlagSet("peer encode", flag.ExitOnError)
		stream := flags.String("stream", "", "msgappv2 or message")
		flags.Parse(os.Args[2:])
		err = Encode(c, Stream(*stream), os.Stdin, os.Stdout)
	default:
		exitWithUsage(usage)
	}
	ExitOnError("peer", err)
}

// Command returns the first argument, or "". If that is version, it prints the versions and ends the program.
func Command(program string) string {
	if len(os.Args) < 2 {
		return ""
	}
	if os.Args[1] == "version" {
		v, err := version()
		ExitOnError(program, err)
		ExitOnError(program, json.NewEncoder(os.Stdout).Encode(v))
		os.Exit(0)
	}
	return os.Args[1]
}

// ExitOnError prints an error after the name of the program, and ends the program.
func ExitOnError(program string, err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, program+":", err)
		os.Exit(1)
	}
}

func exitWithUsage(usage string) {
	fmt.Fprint(os.Stderr, usage)
	os.Exit(2)
}

// runLines runs a program that answers lines of JSON until {"op":"stop"} or the end of the input.
func runLines(program string, answer func([]byte) any, stop func() error) {
	if len(os.Args) > 2 || Command(program) != "" {
		exitWithUsage("usage: " + program + " [version]\n\nAnswers lines of JSON on standard input, " +
			`{"op":"start",...} first, until {"op":"stop"} or the end.` + "\n")
	}
	err := lines(answer)
	if err == errStop {
		err = nil
	}
	ExitOnError(program, errors.Join(err, stop()))
}

// answer passes a line to do. An error becomes the answer.
func answer(line []byte, do func(op string, line []byte) (any, error)) any {
	var command struct {
		Op string `json:"op"`
	}
	if err := json.Unmarshal(line, &command); err != nil {
		return failure{err.Error()}
	}
	result, err := do(command.Op, line)
	if err != nil {
		return failure{err.Error()}
	}
	return result
}

// parse reads a line into a command that has its defaults, and checks the values.
func parse(line []byte, cmd interface{ check() error }) error {
	if err := json.Unmarshal(line, cmd); err != nil {
		return err
	}
	return cmd.check()
}

// stopped is the answer {}, after which no line is read.
type stopped struct{}

var errStop = errors.New("stop")

// lines answers each line of standard input with a line of standard output, and flushes it at once.
func lines(answer func([]byte) any) error {
	out := bufio.NewWriterSize(os.Stdout, 1<<16)
	encode := json.NewEncoder(out)
	return eachLine(os.Stdin, func(line []byte) error {
		answered := answer(line)
		if err := cmp.Or(encode.Encode(answered), out.Flush()); err != nil {
			return err
		}
		if _, last := answered.(stopped); last {
			return errStop
		}
		return nil
	})
}

// eachLine calls do for each line that is not empty. A line may have any length.
func eachLine(r io.Reader, do func([]byte) error) error {
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 1<<16), math.MaxInt)
	for in.Scan() {
		if line := in.Bytes(); len(line) > 0 {
			if err := do(line); err != nil {
				return err
			}
		}
	}
	return in.Err()
}

type failure struct {
	Error string `json:"error"`
}
