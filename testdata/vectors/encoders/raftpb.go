// The protobuf types of etcd 3.6 and 3.7. The peer of perf/peers/go encodes their streams.

package main

import (
	"go.etcd.io/raft/v3/raftpb"

	"raftwire/perf/peers/pb"
)

var encoders = map[string]func(){
	"ConfChange":       each(func(m *raftpb.ConfChange) error { return write(pb.Marshal(m)) }),
	"ConfChangeSingle": each(func(m *raftpb.ConfChangeSingle) error { return write(pb.Marshal(m)) }),
	"ConfChangeV2":     each(func(m *raftpb.ConfChangeV2) error { return write(pb.Marshal(m)) }),
	"ConfState":        each(func(m *raftpb.ConfState) error { return write(pb.Marshal(m)) }),
	"Entry":            each(func(m *raftpb.Entry) error { return write(pb.Marshal(m)) }),
	"HardState":        each(func(m *raftpb.HardState) error { return write(pb.Marshal(m)) }),
	"Message":          each(func(m *raftpb.Message) error { return write(pb.Marshal(m)) }),
	"Snapshot":         each(func(m *raftpb.Snapshot) error { return write(pb.Marshal(m)) }),
	"SnapshotMetadata": each(func(m *raftpb.SnapshotMetadata) error { return write(pb.Marshal(m)) }),
}
