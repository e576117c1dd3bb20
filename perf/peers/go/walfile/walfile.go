// Package walfile is etcd's wal and snap packages behind the drivers' interface.
package walfile

import (
	"errors"
	"fmt"
	"os"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"raftwire/perf/peers/codec"
	"raftwire/perf/peers/drivers"
	"raftwire/perf/peers/pb"
)

// Files implements drivers.WALFiles.
type Files struct{}

var logger = zap.NewNop()

func (Files) Read(walDir, snapDir string) (*drivers.WALContent, error) {
	// Reading to the end closes the files, and no others are open.
	content, _, err := read(walDir, snapDir, wal.OpenForRead)
	return content, err
}

func (Files) Open(walDir, snapDir string) (*drivers.WALContent, error) {
	content, w, err := read(walDir, snapDir, wal.Open)
	if w != nil {
		err = errors.Join(err, w.Close())
	}
	return content, err
}

type open func(*zap.Logger, string, pb.WALSnapshot) (*wal.WAL, error)

// read does what a member does when it starts. It finds the newest snapshot file that has a record in the log,
// and reads the log from there.
func read(walDir, snapDir string, open open) (*drivers.WALContent, *wal.WAL, error) {
	at := pb.Pass(&walpb.Snapshot{})
	if newest, err := newestSnapshot(walDir, snapDir); err == nil {
		at = pb.Record(newest)
	} else if !errors.Is(err, snap.ErrNoSnapshot) {
		return nil, nil, err
	}
	verified, err := wal.Verify(logger, walDir, at)
	if err != nil {
		return nil, nil, fmt.Errorf("verify: %w", err)
	}
	w, err := open(logger, walDir, at)
	if err != nil {
		return nil, nil, fmt.Errorf("open: %w", err)
	}
	metadata, state, entries, err := w.ReadAll()
	if err != nil {
		return nil, w, fmt.Errorf("read: %w", err)
	}
	read := hardState(pb.Pointer(state))
	if read != hardState(verified) {
		return nil, w, fmt.Errorf("verified %v, and read %v", verified, state)
	}
	var of etcdserverpb.Metadata
	pb.MustUnmarshal(&of, metadata)
	return &drivers.WALContent{
		Member:        pb.Value(of.NodeID),
		Cluster:       pb.Value(of.ClusterID),
		HardState:     read,
		SnapshotIndex: pb.Value(at.Index),
		SnapshotTerm:  pb.Value(at.Term),
		Entries:       codec.FromRaft(&raftpb.Message{Entries: entries}).Entries,
	}, w, nil
}

func hardState(s *raftpb.HardState) drivers.HardState {
	return drivers.HardState{Term: pb.Value(s.Term), Vote: pb.Value(s.Vote), Commit: pb.Value(s.Commit)}
}

// newestSnapshot skips files without a record in the log. A member that is killed between the two writes
// leaves such a file.
func newestSnapshot(walDir, snapDir string) (*raftpb.Snapshot, error) {
	records, err := wal.ValidSnapshotEntries(logger, walDir)
	if err != nil {
		return nil, fmt.Errorf("snapshot records: %w", err)
	}
	if _, err := os.Stat(snapDir); errors.Is(err, os.ErrNotExist) {
		return nil, snap.ErrNoSnapshot
	}
	newest, err := snap.New(logger, snapDir).LoadNewestAvailable(records)
	if err != nil {
		return nil, fmt.Errorf("snapshot files: %w", err)
	}
	return newest, nil
}

func (Files) Repair(walDir string) bool { return wal.Repair(logger, walDir) }

func (Files) NewestSnapshot(walDir, snapDir string) (*drivers.Snapshot, error) {
	newest, err := newestSnapshot(walDir, snapDir)
	if err != nil {
		return nil, err
	}
	return &codec.FromRaft(&raftpb.Message{Snapshot: newest}).Snapshot, nil
}

func (Files) Create(walDir, snapDir string, segmentBytes int64, member, cluster uint64) (drivers.WALWriter, error) {
	wal.SegmentSizeBytes = segmentBytes
	metadata, err := pb.Marshal(&etcdserverpb.Metadata{NodeID: pb.Pass(&member), ClusterID: pb.Pass(&cluster)})
	if err != nil {
		return nil, err
	}
	w, err := wal.Create(logger, walDir, metadata)
	if err != nil {
		return nil, err
	}
	return &writer{w, snap.New(logger, snapDir)}, nil
}

type writer struct {
	wal         *wal.WAL
	snapshotter *snap.Snapshotter
}

func (w *writer) Save(state drivers.HardState, entries drivers.List[drivers.Entry]) error {
	saved := &raftpb.HardState{}
	if state != (drivers.HardState{}) {
		// raft sets all fields or none.
		saved.Term, saved.Vote, saved.Commit = pb.Pass(&state.Term), pb.Pass(&state.Vote), pb.Pass(&state.Commit)
	}
	return w.wal.Save(pb.Pass(saved), codec.ToRaft(&drivers.Message{Entries: entries}).Entries)
}

func (w *writer) Snapshot(s drivers.Snapshot) error {
	snapshot := codec.ToRaft(&drivers.Message{Snapshot: s}).Snapshot
	if err := w.snapshotter.SaveSnap(pb.Pass(snapshot)); err != nil {
		return err
	}
	return w.wal.SaveSnapshot(pb.Record(snapshot))
}

func (w *writer) Close() error { return w.wal.Close() }
