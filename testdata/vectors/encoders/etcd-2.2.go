// The msgapp stream of etcd 2.2.

package main

import (
	"io"
	_ "unsafe"

	"github.com/coreos/etcd/etcdserver/stats"
	"github.com/coreos/etcd/raft/raftpb"
	_ "github.com/coreos/etcd/rafthttp"
)

type msgAppEncoder struct {
	w  io.Writer
	fs *stats.FollowerStats
}

//go:linkname encode github.com/coreos/etcd/rafthttp.(*msgAppEncoder).encode
func encode(enc *msgAppEncoder, m raftpb.Message) error

var encoders = map[string]func(){
	"msgapp": each(func(m *raftpb.Message) error { return encode(&msgAppEncoder{&out, new(stats.FollowerStats)}, *m) }),
}
