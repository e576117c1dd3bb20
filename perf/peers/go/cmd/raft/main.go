// Command raft runs members of etcd's raft for a simulator. See README.md for its protocol.
package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"os"

	"raftwire/perf/peers/pb"
)

func main() {
	if len(os.Args) == 2 && os.Args[1] == "version" {
		fmt.Println("etcd", pb.Version)
		return
	}
	in, out := bufio.NewReaderSize(os.Stdin, 1<<20), bufio.NewWriterSize(os.Stdout, 1<<20)
	members := map[byte]*member{}
	for {
		var length uint32
		if err := binary.Read(in, binary.LittleEndian, &length); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		request := make([]byte, length)
		if _, err := io.ReadFull(in, request); err != nil {
			log.Fatal(err)
		}
		answer := handle(members, request)
		binary.Write(out, binary.LittleEndian, uint32(len(answer)))
		out.Write(answer)
		if in.Buffered() == 0 {
			if err := out.Flush(); err != nil {
				log.Fatal(err)
			}
		}
	}
}

// handle handles a request: an operation, a member, its election timeout, and arguments.
// A panic of raft is answered with its text.
func handle(members map[byte]*member, request []byte) (answer []byte) {
	defer func() {
		if panicked := recover(); panicked != nil {
			var w writer
			w.number(panicResult)
			w.bytes(fmt.Append(nil, panicked))
			answer = w
		}
	}()
	operation, id, arguments := request[0], request[1], reader(request[2:])
	timeout := int(arguments.number())
	if operation == 'n' {
		members[id] = newMember(uint64(id), &arguments)
	}
	m := members[id]
	if m.timeout != nil {
		*m.timeout = timeout
	}
	var w writer
	m.handle(operation, &arguments, &w)
	return w
}

type reader []byte

func (r *reader) number() uint64 {
	n := binary.LittleEndian.Uint64(*r)
	*r = (*r)[8:]
	return n
}

func (r *reader) numbers() []uint64 {
	list := make([]uint64, r.number())
	for i := range list {
		list[i] = r.number()
	}
	return list
}

type writer []byte

func (w *writer) number(n uint64) { *w = binary.LittleEndian.AppendUint64(*w, n) }

func (w *writer) flag(b bool) {
	if b {
		w.number(1)
	} else {
		w.number(0)
	}
}

func (w *writer) bytes(b []byte) {
	w.number(uint64(len(b)))
	*w = append(*w, b...)
}

func (w *writer) numbers(list []uint64) {
	w.number(uint64(len(list)))
	for _, n := range list {
		w.number(n)
	}
}
