// The streams and the protobuf types of etcd 3.4.

package main

import (
	"io"
	"unsafe"

	_ "go.etcd.io/etcd/etcdserver/api/rafthttp"
	stats "go.etcd.io/etcd/etcdserver/api/v2stats"
	"go.etcd.io/etcd/raft/raftpb"
)

//go:linkname newMsgAppV2Encoder go.etcd.io/etcd/etcdserver/api/rafthttp.newMsgAppV2Encoder
func newMsgAppV2Encoder(w io.Writer, fs *stats.FollowerStats) unsafe.Pointer

//go:linkname encodeMsgAppV2 go.etcd.io/etcd/etcdserver/api/rafthttp.(*msgAppV2Encoder).encode
func encodeMsgAppV2(enc unsafe.Pointer, m *raftpb.Message) error

type messageEncoder struct{ w io.Writer }

//go:linkname encodeMessage go.etcd.io/etcd/etcdserver/api/rafthttp.(*messageEncoder).encode
func encodeMessage(enc *messageEncoder, m *raftpb.Message) error

var msgAppV2 = newMsgAppV2Encoder(&out, new(stats.FollowerStats))

var encoders = map[string]func(){
	"msgappv2":         each(func(m *raftpb.Message) error { return encodeMsgAppV2(msgAppV2, m) }),
	"message":          each(func(m *raftpb.Message) error { return encodeMessage(&messageEncoder{&out}, m) }),
	"ConfChange":       each(func(m *raftpb.ConfChange) error { return write(m.Marshal()) }),
	"ConfChangeSingle": each(func(m *raftpb.ConfChangeSingle) error { return write(m.Marshal()) }),
	"ConfChangeV2":     each(func(m *raftpb.ConfChangeV2) error { return write(m.Marshal()) }),
	"ConfState":        each(func(m *raftpb.ConfState) error { return write(m.Marshal()) }),
	"Entry":            each(func(m *raftpb.Entry) error { return write(m.Marshal()) }),
	"HardState":        each(func(m *raftpb.HardState) error { return write(m.Marshal()) }),
	"Message":          each(func(m *raftpb.Message) error { return write(m.Marshal()) }),
	"Snapshot":         each(func(m *raftpb.Snapshot) error { return write(m.Marshal()) }),
	"SnapshotMetadata": each(func(m *raftpb.SnapshotMetadata) error { return write(m.Marshal()) }),
}
