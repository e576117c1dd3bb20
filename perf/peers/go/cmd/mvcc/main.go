//go:build !etcd35 && !etcd36

// mvcc runs etcd's key-value store, with its transactions and leases, but without raft and gRPC.
//
// It executes lines of JSON. The first opens a database: {"op":"open","path":".."}. Requests and responses are those of
// etcd's API, as protobuf in base64.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"time"

	"github.com/coreos/go-semver/semver"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	bolt "go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/etcdserver/txn"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"raftwire/perf/peers/drivers"
)

type command struct {
	Op       string `json:"op"`
	Path     string `json:"path"`
	Request  []byte `json:"request"`
	ID       int64  `json:"id"`
	TTL      int64  `json:"ttl"`
	Revision int64  `json:"revision"`
	load
}

type answer struct {
	Error    string `json:"error,omitempty"`
	Response []byte `json:"response,omitempty"`
	Revision int64  `json:"revision,omitempty"`
	TTL      int64  `json:"ttl,omitempty"`
	Hash     uint32 `json:"hash,omitempty"`
	// CompactRevision belongs to the hash.
	CompactRevision *int64 `json:"compact_revision,omitempty"`
	// Events has the new events of each watch, and Compacted the watches that ended.
	Events    map[int64][][]byte `json:"events,omitempty"`
	Compacted map[int64]int64    `json:"compacted,omitempty"`
	// Buckets has the keys and values of the database.
	Buckets map[string][][2][]byte `json:"buckets,omitempty"`
	*measured
}

type store struct {
	backend backend.Backend
	lessor  lease.Lessor
	kv      mvcc.WatchableKV
	watches map[int64]*watch
	// bolt is a database without the rest, which is only measured.
	bolt *bolt.DB
}

// watch has a stream of its own, so that it can be asked for progress alone.
type watch struct {
	mvcc.WatchStream
	id     mvcc.WatchID
	start  int64
	prevKV bool
}

// version is the cluster version, from which etcd persists checkpoints of leases.
type version struct{}

func (version) Version() *semver.Version { return semver.New("3.7.0") }

var ctx, logger = context.Background(), zap.NewNop()

func (s *store) open(path string) {
	s.backend = backend.NewDefaultBackend(logger, path)
	tx := s.backend.BatchTx()
	tx.LockOutsideApply()
	for _, bucket := range schema.AllBuckets {
		tx.UnsafeCreateBucket(bucket)
	}
	tx.Unlock()
	s.lessor = lease.NewLessor(logger, s.backend, version{}, lease.LessorConfig{MinLeaseTTL: 2, CheckpointPersist: true})
	s.kv = mvcc.New(logger, s.backend, s.lessor, mvcc.StoreConfig{})
	s.watches = map[int64]*watch{}
}

func (s *store) close() error {
	for _, watch := range s.watches {
		watch.Close()
	}
	s.lessor.Stop()
	return errors.Join(s.kv.Close(), s.backend.Close())
}

func (s *store) do(c command) (a answer, err error) {
	var response proto.Message
	switch c.Op {
	case "range":
		var request pb.RangeRequest
		if err = proto.Unmarshal(c.Request, &request); err == nil {
			response, _, err = txn.Range(ctx, logger, s.kv, &request, true)
		}
	case "put":
		var request pb.PutRequest
		if err = proto.Unmarshal(c.Request, &request); err == nil {
			response, _, err = txn.Put(ctx, logger, s.lessor, s.kv, &request)
		}
	case "delete_range":
		var request pb.DeleteRangeRequest
		if err = proto.Unmarshal(c.Request, &request); err == nil {
			response, _, err = txn.DeleteRange(ctx, logger, s.kv, &request)
		}
	case "txn":
		var request pb.TxnRequest
		if err = proto.Unmarshal(c.Request, &request); err == nil {
			response, _, err = txn.Txn(ctx, logger, &request, true, s.kv, s.lessor, false)
		}
	case "grant":
		var granted *lease.Lease
		if granted, err = s.lessor.Grant(lease.LeaseID(c.ID), c.TTL); err == nil {
			a.TTL = granted.TTL()
		}
	case "revoke":
		err = s.lessor.Revoke(lease.LeaseID(c.ID))
		a.Revision = s.kv.Rev()
	case "checkpoint":
		err = s.lessor.Checkpoint(lease.LeaseID(c.ID), c.TTL)
	case "compact":
		var done <-chan struct{}
		if done, err = s.kv.Compact(traceutil.TODO(), c.Revision); err == nil {
			<-done
		}
	case "hash":
		var hash mvcc.KeyValueHash
		hash, a.Revision, err = s.kv.HashStorage().HashByRev(c.Revision)
		a.Hash, a.CompactRevision = hash.Hash, &hash.CompactRevision
	case "watch":
		var request pb.WatchCreateRequest
		if err = proto.Unmarshal(c.Request, &request); err == nil {
			err = s.watch(c.ID, &request)
		}
	case "cancel":
		if w := s.watches[c.ID]; w != nil {
			w.Close()
			delete(s.watches, c.ID)
		}
	case "events":
		s.events(&a)
	case "open":
		s.open(c.Path)
		a.Revision = s.kv.Rev()
	case "close":
		err = s.close()
	case "dump":
		err = s.dump(&a)
	default:
		a.measured, err = s.measure(c.Op, c.Path, c.load)
	}
	if err == nil && response != nil {
		a.Response, err = proto.Marshal(response)
	}
	return a, err
}

// watch creates a watch as etcd's gRPC server does.
func (s *store) watch(id int64, r *pb.WatchCreateRequest) error {
	key, end := r.Key, r.RangeEnd
	if len(key) == 0 {
		key = []byte{0}
	}
	if len(end) == 0 {
		end = nil
	} else if len(end) == 1 && end[0] == 0 {
		end = []byte{}
	}
	var filters []mvcc.FilterFunc
	for _, filter := range r.Filters {
		unwanted := mvccpb.Event_PUT
		if filter == pb.WatchCreateRequest_NODELETE {
			unwanted = mvccpb.Event_DELETE
		}
		filters = append(filters, func(e *mvccpb.Event) bool { return e.Type == unwanted })
	}
	w := &watch{WatchStream: s.kv.NewWatchStream(), start: r.StartRevision, prevKV: r.PrevKv}
	var err error
	if w.id, err = w.Watch(ctx, mvcc.WatchID(r.WatchId), key, end, r.StartRevision, filters...); err == nil {
		s.watches[id] = w
	}
	return err
}

// events takes all events up to the current revision.
func (s *store) events(a *answer) {
	a.Events, a.Compacted = map[int64][][]byte{}, map[int64]int64{}
	for id, w := range s.watches {
		for isDone := false; !isDone; {
			select {
			case r := <-w.Chan():
				for _, event := range r.Events {
					a.Events[id] = append(a.Events[id], s.event(event, w.prevKV))
				}
				if r.CompactRevision != 0 {
					a.Compacted[id] = r.CompactRevision
					w.Close()
					delete(s.watches, id)
				}
				// This is the answer to the request below.
				isDone = len(r.Events) == 0
			default:
				// etcd makes no progress on a watch that starts in the future. It gets its events at once.
				if isDone = w.start > s.kv.Rev(); !isDone {
					w.RequestProgress(w.id)
					time.Sleep(time.Millisecond)
				}
			}
		}
	}
}

func (s *store) event(event *mvccpb.Event, prevKV bool) []byte {
	event = proto.Clone(event).(*mvccpb.Event)
	if isNew := event.Type == mvccpb.Event_PUT && event.Kv.CreateRevision == event.Kv.ModRevision; prevKV && !isNew {
		options := mvcc.RangeOptions{Rev: event.Kv.ModRevision - 1}
		if r, err := s.kv.Range(ctx, event.Kv.Key, nil, options); err == nil && len(r.KVs) != 0 {
			event.PrevKv = r.KVs[0]
		}
	}
	bytes, err := proto.Marshal(event)
	if err != nil {
		panic(err)
	}
	return bytes
}

// dump commits, and returns the database.
func (s *store) dump(a *answer) error {
	s.kv.Commit()
	a.Buckets = map[string][][2][]byte{}
	tx := s.backend.ReadTx()
	tx.RLock()
	defer tx.RUnlock()
	var err error
	for _, bucket := range schema.AllBuckets {
		name := string(bucket.Name())
		err = errors.Join(err, tx.UnsafeForEach(bucket, func(key, value []byte) error {
			a.Buckets[name] = append(a.Buckets[name], [2][]byte{key, value})
			return nil
		}))
	}
	return err
}

func main() {
	// The only command is version.
	drivers.Command("mvcc")
	s := &store{}
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var c command
		err := in.Decode(&c)
		if errors.Is(err, io.EOF) {
			break
		}
		drivers.ExitOnError("mvcc", err)
		a, err := s.do(c)
		if err != nil {
			a = answer{Error: err.Error()}
		}
		drivers.ExitOnError("mvcc", out.Encode(a))
	}
}
