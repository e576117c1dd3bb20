// The msgapp stream of etcd 2.0.

package main

import (
	"io"
	"unsafe"

	"github.com/coreos/etcd/raft/raftpb"
	_ "github.com/coreos/etcd/rafthttp"
)

//go:linkname newEntryWriter github.com/coreos/etcd/rafthttp.newEntryWriter
func newEntryWriter(w io.Writer, id uint64) unsafe.Pointer

//go:linkname writeEntries github.com/coreos/etcd/rafthttp.(*entryWriter).writeEntries
func writeEntries(writer unsafe.Pointer, entries []raftpb.Entry) error

var writer = newEntryWriter(&out, 2)

var encoders = map[string]func(){
	"msgapp": each(func(m *raftpb.Message) error { return writeEntries(writer, m.Entries) }),
}
