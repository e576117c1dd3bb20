package main

import (
	"cmp"
	"errors"
	"io"
	"log"
	"reflect"
	"unsafe"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"raftwire/perf/peers/pb"
)

// The results of an operation.
const (
	okResult = iota
	droppedResult
	refusedResult
	panicResult
)

// member is a member and its storage.
type member struct {
	config  raft.Config
	raft    *raft.RawNode
	storage *raft.MemoryStorage
	// applied is the last applied entry, and members the configuration after it.
	applied struct{ index, term uint64 }
	members *raftpb.ConfState
	// timeout is the random election timeout, which raft does not export.
	timeout *int

	// With asynchronous writes, the local messages that are not handled yet.
	appends, applies []pb.Message
}

func newMember(id uint64, args *reader) *member {
	m := &member{storage: raft.NewMemoryStorage(), members: &raftpb.ConfState{}}
	m.config = raft.Config{
		ID:                        id,
		Storage:                   storage{m.storage, m},
		Logger:                    &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
		ElectionTick:              int(args.number()),
		HeartbeatTick:             int(args.number()),
		MaxSizePerMsg:             args.number(),
		MaxCommittedSizePerReady:  args.number(),
		MaxUncommittedEntriesSize: args.number(),
		MaxInflightMsgs:           int(args.number()),
		MaxInflightBytes:          args.number(),
		CheckQuorum:               args.number() != 0,
		PreVote:                   args.number() != 0,
		DisableProposalForwarding: args.number() != 0,
		StepDownOnRemoval:         args.number() != 0,
		AsyncStorageWrites:        args.number() != 0,
	}
	if args.number() != 0 {
		m.config.ReadOnlyOption = raft.ReadOnlyLeaseBased
	}
	// The first members begin with a snapshot at index 1.
	if voters, learners := args.numbers(), args.numbers(); len(voters) > 0 {
		m.members = &raftpb.ConfState{Voters: voters, Learners: learners}
		must(m.storage.ApplySnapshot(m.snapshotAt(1, 1)))
	}
	return m
}

// storage returns the applied state if raft asks for a snapshot, as etcd does.
type storage struct {
	*raft.MemoryStorage
	member *member
}

func (s storage) Snapshot() (pb.Snapshot, error) {
	return s.member.snapshotAt(s.member.applied.index, s.member.applied.term), nil
}

func (m *member) snapshotAt(index, term uint64) pb.Snapshot {
	at := &raftpb.SnapshotMetadata{ConfState: pb.Pass(m.members), Index: pb.Pass(&index), Term: pb.Pass(&term)}
	return pb.Pass(&raftpb.Snapshot{Metadata: pb.Pass(at)})
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// start starts the member with what it has stored.
func (m *member) start() {
	snapshot, err := m.storage.Snapshot()
	must(err)
	at := pb.Pointer(pb.Pointer(snapshot).Metadata)
	m.restored(at)
	config := m.config
	config.Applied = pb.Value(at.Index)
	m.appends, m.applies = nil, nil
	m.raft, err = raft.NewRawNode(&config)
	must(err)
	state := reflect.ValueOf(m.raft).Elem().FieldByName("raft").Elem()
	m.timeout = (*int)(unsafe.Pointer(state.FieldByName("randomizedElectionTimeout").UnsafeAddr()))
}

func (m *member) restored(at *raftpb.SnapshotMetadata) {
	m.members = pb.Pointer(at.ConfState)
	m.applied.index, m.applied.term = pb.Value(at.Index), pb.Value(at.Term)
}

func (m *member) handle(operation byte, args *reader, w *writer) {
	var err error
	switch operation {
	case 'n', 'r':
		m.start()
	case 't':
		m.raft.Tick()
	case 's':
		var message raftpb.Message
		pb.MustUnmarshal(&message, *args)
		err = m.raft.Step(pb.Pass(&message))
	case 'c':
		must(m.raft.Campaign())
	case 'i':
		m.raft.ReadIndex(*args)
	case 'l':
		m.raft.TransferLeader(args.number())
	case 'u':
		m.raft.ReportUnreachable(args.number())
	case 'p':
		peer, status := args.number(), raft.SnapshotFinish
		if args.number() == 0 {
			status = raft.SnapshotFailure
		}
		m.raft.ReportSnapshot(peer, status)
	case 'f':
		must(m.raft.ForgetLeader())
	case 'k':
		m.compact(args.number())
	case 'w':
		m.turn(args.number() != 0, w)
		return
	case 'a':
		m.finishAppend(w)
		return
	case 'd':
		m.finishApply(w)
		return
	}
	switch {
	case err == nil:
		w.number(okResult)
	case errors.Is(err, raft.ErrProposalDropped):
		w.number(droppedResult)
	default:
		w.number(refusedResult)
	}
	m.status(w)
}

// compact takes a snapshot of the applied state, and drops entries from the log.
func (m *member) compact(index uint64) {
	applied := m.raft.BasicStatus().Applied
	hard, _, err := m.storage.InitialState()
	must(err)
	// A restarted member needs a commit index that is not below its snapshot.
	if pb.Value(pb.Pointer(hard).Commit) < applied {
		return
	}
	if _, err := m.storage.CreateSnapshot(applied, m.members, nil); err != raft.ErrSnapOutOfDate {
		must(err)
	}
	if err := m.storage.Compact(index); err != raft.ErrCompacted {
		must(err)
	}
}

// turn handles one Ready. If the member is about to crash, nothing is stored.
func (m *member) turn(crash bool, w *writer) {
	ready := m.raft.Ready()
	w.number(okResult)
	w.flag(ready.MustSync || !raft.IsEmptySnap(ready.Snapshot))
	hard := pb.Pointer(ready.HardState)
	w.numbers([]uint64{pb.Value(hard.Term), pb.Value(hard.Vote), pb.Value(hard.Commit)})
	writeEntries(w, ready.Entries)
	snapshot := pb.Pointer(ready.Snapshot)
	w.number(pb.Value(pb.Pointer(snapshot.Metadata).Index))
	w.number(uint64(len(ready.ReadStates)))
	for _, read := range ready.ReadStates {
		w.number(read.Index)
		w.bytes(read.RequestCtx)
	}
	sent := make([]pb.Message, 0, len(ready.Messages))
	committed := ready.CommittedEntries
	for _, message := range ready.Messages {
		switch pb.Value(pb.Pointer(message).To) {
		case raft.LocalAppendThread:
			m.appends = append(m.appends, message)
		case raft.LocalApplyThread:
			m.applies = append(m.applies, message)
		default:
			sent = append(sent, message)
		}
	}
	writeMessages(w, sent)
	writeEntries(w, committed)
	if !m.config.AsyncStorageWrites && !crash {
		m.store(hard, ready.Entries, snapshot)
		m.apply(committed, w)
		m.raft.Advance(ready)
	} else {
		w.number(0)
	}
	m.status(w)
}

func (m *member) store(hard *raftpb.HardState, entries []pb.Entry, snapshot *raftpb.Snapshot) {
	if !raft.IsEmptySnap(pb.Pass(snapshot)) {
		must(m.storage.ApplySnapshot(pb.Pass(snapshot)))
		m.restored(pb.Pointer(snapshot.Metadata))
	}
	must(m.storage.Append(entries))
	if !raft.IsEmptyHardState(pb.Pass(hard)) {
		must(m.storage.SetHardState(pb.Pass(hard)))
	}
}

// apply applies membership changes, and writes the configuration after each.
func (m *member) apply(entries []pb.Entry, w *writer) {
	var states []*raftpb.ConfState
	for _, entry := range entries {
		entry := pb.Pointer(entry)
		m.applied.index, m.applied.term = pb.Value(entry.Index), pb.Value(entry.Term)
		switch pb.Value(entry.Type) {
		case raftpb.EntryConfChange:
			var change raftpb.ConfChange
			pb.MustUnmarshal(&change, entry.Data)
			m.members = m.raft.ApplyConfChange(&change)
		case raftpb.EntryConfChangeV2:
			var change raftpb.ConfChangeV2
			pb.MustUnmarshal(&change, entry.Data)
			m.members = m.raft.ApplyConfChange(&change)
		default:
			continue
		}
		states = append(states, m.members)
	}
	w.number(uint64(len(states)))
	for _, state := range states {
		for _, list := range [][]uint64{state.Voters, state.Learners, state.VotersOutgoing, state.LearnersNext} {
			w.numbers(list)
		}
		w.flag(pb.Value(state.AutoLeave))
	}
}

// finishAppend stores the oldest write, and handles the answers that waited for it.
func (m *member) finishAppend(w *writer) {
	done := pb.Pointer(m.appends[0])
	m.appends = m.appends[1:]
	hard := &raftpb.HardState{Term: done.Term, Vote: done.Vote, Commit: done.Commit}
	m.store(hard, done.Entries, cmp.Or(done.Snapshot, &raftpb.Snapshot{}))
	var sent []pb.Message
	for _, answer := range done.Responses {
		if pb.Value(pb.Pointer(answer).To) == m.config.ID {
			_ = m.raft.Step(answer)
		} else {
			sent = append(sent, answer)
		}
	}
	w.number(okResult)
	writeMessages(w, sent)
	m.status(w)
}

func (m *member) finishApply(w *writer) {
	done := pb.Pointer(m.applies[0])
	m.applies = m.applies[1:]
	w.number(okResult)
	m.apply(done.Entries, w)
	for _, answer := range done.Responses {
		_ = m.raft.Step(answer)
	}
	m.status(w)
}

func writeMessages(w *writer, messages []pb.Message) {
	w.number(uint64(len(messages)))
	for _, message := range messages {
		data, err := pb.Marshal(pb.Pointer(message))
		must(err)
		w.bytes(data)
	}
}

func writeEntries(w *writer, entries []pb.Entry) {
	w.number(uint64(len(entries)))
	for _, entry := range entries {
		entry := pb.Pointer(entry)
		w.number(uint64(pb.Value(entry.Type)))
		w.number(pb.Value(entry.Term))
		w.number(pb.Value(entry.Index))
		w.bytes(entry.Data)
	}
}

// status writes the state of the member, and what a leader knows of the others.
func (m *member) status(w *writer) {
	status := m.raft.BasicStatus()
	hard := pb.Pointer(status.HardState)
	first, err := m.storage.FirstIndex()
	must(err)
	w.numbers([]uint64{pb.Value(hard.Term), pb.Value(hard.Vote), pb.Value(hard.Commit), status.Applied, status.Lead,
		uint64(status.RaftState), status.LeadTransferee, first,
		uint64(len(m.appends)), uint64(len(m.applies))})
	if status.RaftState != raft.StateLeader {
		w.number(0)
		return
	}
	var members []uint64
	m.raft.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		flags := uint64(kind)
		if p.RecentActive {
			flags |= 2
		}
		if p.MsgAppFlowPaused {
			flags |= 4
		}
		members = append(members, id, p.Match, p.Next, uint64(p.State), p.PendingSnapshot, flags)
	})
	w.numbers(members)
}
