//go:build !etcd35 && !etcd36

// What `raftwire bench database` measures. perf/src/bench/database/ours.rs does the same with raftwire.

package main

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	bolt "go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/txn"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"raftwire/perf/peers/drivers"
)

const (
	// A compaction looks at so many records at a time, and keeps one of each kept.
	step = 1000
	kept = 100
)

type load struct {
	// Count is the number of records, keys or events.
	Count      int `json:"count"`
	ValueBytes int `json:"value_bytes"`
	// AtOnce is the number of records in a commit, or of watchers.
	AtOnce int `json:"at_once"`
}

type measured struct {
	Operations int              `json:"operations"`
	Used       drivers.RunUsage `json:"used"`
	// Bytes is the length of the records in the database, or of all responses to clients.
	Bytes int `json:"bytes"`
}

func (s *store) measure(op string, path string, l load) (m *measured, err error) {
	value := make([]byte, l.ValueBytes)
	m = &measured{Operations: l.Count}
	run := func() error { return fmt.Errorf("unknown op %q", op) }
	switch op {
	case "bolt put":
		if s.bolt, err = openBolt(path); err != nil {
			return nil, err
		}
		run = func() error { return fill(s.bolt, l, value) }
	case "bolt open":
		if err = s.bolt.Close(); err != nil {
			return nil, err
		}
		m.Operations = 1
		run = func() (err error) {
			s.bolt, err = openBolt(path)
			return err
		}
	case "bolt compaction":
		m.Operations -= l.Count / kept
		run = func() error { return compact(s.bolt, l.Count) }
	case "mvcc put":
		s.open(path)
		run = func() error {
			for number := range l.Count {
				if err := s.put(number, value); err != nil {
					return err
				}
			}
			s.kv.Commit()
			return nil
		}
	case "mvcc range":
		run = func() error {
			for number := range l.Count {
				if err := s.read(&pb.RangeRequest{Key: key(number)}, &m.Bytes); err != nil {
					return err
				}
			}
			return nil
		}
	case "mvcc scan":
		run = func() error {
			return s.read(&pb.RangeRequest{Key: []byte("/"), RangeEnd: []byte("0")}, &m.Bytes)
		}
	case "mvcc watch":
		streams := make([]mvcc.WatchStream, l.AtOnce)
		for i := range streams {
			streams[i] = s.kv.NewWatchStream()
			defer streams[i].Close()
			if _, err := streams[i].Watch(ctx, 0, key(0), nil, 0); err != nil {
				return nil, err
			}
		}
		run = func() error {
			for range l.Count / l.AtOnce {
				if err := s.put(0, value); err != nil {
					return err
				}
				for _, stream := range streams {
					// As etcd's gRPC server answers.
					r := <-stream.Chan()
					response := &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: r.Revision},
						WatchId: int64(r.WatchID), Events: r.Events}
					if err := encode(response, &m.Bytes); err != nil {
						return err
					}
				}
			}
			return nil
		}
	}
	before := drivers.CurrentUsage()
	if err = run(); err != nil {
		return nil, err
	}
	m.Used = drivers.CurrentUsage().Since(before)
	if m.Bytes == 0 && s.bolt != nil {
		err = s.bolt.View(func(tx *bolt.Tx) error {
			return tx.Bucket([]byte("key")).ForEach(func(key, value []byte) error {
				m.Bytes += len(key) + len(value)
				return nil
			})
		})
	}
	return m, err
}

// openBolt opens a database as etcd does. But it does not read the whole file into the page table, because a put needs
// only its end. That makes it faster.
func openBolt(path string) (*bolt.DB, error) {
	return bolt.Open(path, 0600, &bolt.Options{NoFreelistSync: true, FreelistType: bolt.FreelistMapType,
		InitialMmapSize: int(backend.InitialMmapSize)})
}

// revision returns the key of a record as etcd writes it.
func revision(main int) []byte {
	key := binary.BigEndian.AppendUint64(nil, uint64(main))
	return binary.BigEndian.AppendUint64(append(key, '_'), 0)
}

// update changes the records, and a second bucket, as etcd does in each commit.
func update(db *bolt.DB, index int, change func(*bolt.Bucket) error) error {
	return db.Update(func(tx *bolt.Tx) error {
		key, err := tx.CreateBucketIfNotExists([]byte("key"))
		if err != nil {
			return err
		}
		meta, err := tx.CreateBucketIfNotExists([]byte("meta"))
		if err != nil {
			return err
		}
		// As in etcd, whose keys are only appended.
		key.FillPercent = 0.9
		return errors.Join(change(key),
			meta.Put([]byte("consistent_index"), binary.BigEndian.AppendUint64(nil, uint64(index))))
	})
}

func fill(db *bolt.DB, l load, value []byte) error {
	for first := 0; first < l.Count; first += l.AtOnce {
		err := update(db, first, func(key *bolt.Bucket) (err error) {
			for main := first; main < first+l.AtOnce && err == nil; main++ {
				err = key.Put(revision(main), value)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func compact(db *bolt.DB, count int) error {
	for first := 0; first < count; first += step {
		err := update(db, first, func(key *bolt.Bucket) (err error) {
			for main := first; main < min(count, first+step); main++ {
				if main%kept != 0 {
					err = errors.Join(err, key.Delete(revision(main)))
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// key returns a key like those of Kubernetes. Consecutive numbers are far apart.
func key(number int) []byte {
	return fmt.Appendf(nil, "/registry/pods/default/%010x", uint64(number)*0x9e37_79b9%0xffff_ffff)
}

func (s *store) put(number int, value []byte) error {
	_, _, err := txn.Put(ctx, logger, s.lessor, s.kv, &pb.PutRequest{Key: key(number), Value: value})
	return err
}

func (s *store) read(request *pb.RangeRequest, bytes *int) error {
	response, _, err := txn.Range(ctx, logger, s.kv, request, true)
	return errors.Join(err, encode(response, bytes))
}

// encode encodes a response for the client, and adds its length to bytes.
func encode(response proto.Message, bytes *int) error {
	encoded, err := proto.Marshal(response)
	*bytes += len(encoded)
	return err
}
