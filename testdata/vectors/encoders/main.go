// Encodes JSON values from the standard input with etcd's code, and prints one line of hex for each.
//
// The argument names a stream or a protobuf type. regenerate.py builds this file with one of the others,
// which defines the encoders of its release. rafthttp exports no encoder, so those files use go:linkname.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log"
	"os"
)

// out receives the bytes of the current value.
var out bytes.Buffer

func main() { encoders[os.Args[1]]() }

// each returns a function that passes all values of the input to encode.
func each[T any](encode func(*T) error) func() {
	return func() {
		in := json.NewDecoder(os.Stdin)
		in.DisallowUnknownFields()
		for in.More() {
			value := new(T)
			if err := in.Decode(value); err != nil {
				log.Fatal(err)
			}
			if err := encode(value); err != nil {
				log.Fatal(err)
			}
			fmt.Printf("%x\n", out.Next(out.Len()))
		}
	}
}

// write takes the results of a Marshal function.
func write(data []byte, err error) error {
	out.Write(data)
	return err
}
