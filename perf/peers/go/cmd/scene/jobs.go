// The jobs of a scene: large or slow transactions, a paused watch, backups and defragmentations.

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	storedKeys   = 20_000
	txnValues    = 100
	pausedEvents = 40
	jobTime      = 2 * time.Minute
)

func storedKey(number int) string { return fmt.Sprintf("stored/%05d", number) }

func randomValue(bytes int) string {
	value := make([]byte, bytes)
	rand.Read(value)
	return string(value)
}

// txns returns a source of transactions with count operations each. No number is used twice.
func txns(client *clientv3.Client, count int, op func(number int) clientv3.Op) func() operation {
	var next atomic.Int64
	return func() operation {
		first, ops := int(next.Add(int64(count)))-count, make([]clientv3.Op, count)
		for at := range ops {
			ops[at] = op(first + at)
		}
		return func(ctx context.Context) error { return errorOf(client.Txn(ctx).Then(ops...).Commit()) }
	}
}

// prepareJob stores the keys that a job needs.
func prepareJob(ctx context.Context, client *clientv3.Client, job string) error {
	store := func(keys int, op func(number int) clientv3.Op) {
		next := txns(client, txnValues, op)
		share(int64(keys/txnValues), 4, func() { insist(ctx, next()) })
	}
	switch job {
	case "PausedWatch":
	case "SlowTransactions":
		store(storedKeys, func(number int) clientv3.Op { return clientv3.OpPut(storedKey(number), "value") })
	default:
		// The database then has 60 MB of data, and 60 MB of free space in small gaps.
		store(storedKeys, func(number int) clientv3.Op { return clientv3.OpPut(storedKey(number), randomValue(6000)) })
		store(storedKeys/2, func(number int) clientv3.Op { return clientv3.OpDelete(storedKey(number/4*8 + number%4)) })
		return compact(ctx, client)
	}
	return ctx.Err()
}

func compact(ctx context.Context, client *clientv3.Client) error {
	// A new revision, so that a repeated compaction is not refused.
	return insist(ctx, func(ctx context.Context) error {
		put, err := client.Put(ctx, "compacted", "")
		if err != nil {
			return err
		}
		return errorOf(client.Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical()))
	})
}

// runJob records the calls of a job. The order's period is the pause of the job.
func (l *load) runJob(client *clientv3.Client, o order, calls *tally) {
	ctx, cancel := context.WithTimeout(context.Background(), jobTime)
	defer cancel()
	began, pause := time.Now(), time.Duration(o.PeriodMS)*time.Millisecond
	repeat := func(count int64, workers int, next func() operation) {
		share(count, workers, func() {
			if l.running.Err() == nil {
				l.measure(calls, next())
			}
		})
	}
	// The judge lets two calls fail by chance. So a job that is one call counts as several.
	record := func(err error) {
		for range 4 {
			calls.add(began, err)
		}
	}
	defragment := func() { record(errorOf(client.Defragment(ctx, client.Endpoints()[0]))) }
	switch o.Job {
	case "LargeTransactions":
		repeat(160, 8, txns(client, 90, func(number int) clientv3.Op {
			return clientv3.OpPut(fmt.Sprint("large/", number), randomValue(10_000))
		}))
	case "SlowTransactions":
		conditions := make([]clientv3.Cmp, 64)
		for at := range conditions {
			conditions[at] = clientv3.Compare(clientv3.Value("stored/"), "=", "value").WithPrefix()
		}
		repeat(48, 48, func() operation {
			return func(ctx context.Context) error {
				return errorOf(client.Txn(ctx).If(conditions...).Then(clientv3.OpPut("slow", "")).Commit())
			}
		})
	case "PausedWatch":
		record(pausedWatch(ctx, client, pause))
	case "Defragmentation":
		defragment()
	case "DefragmentationDuringBackup":
		var other sync.WaitGroup
		record(pausedBackup(ctx, client, pause, func() { other.Go(defragment) }))
		other.Wait()
	case "PausedBackup":
		record(pausedBackup(ctx, client, pause, func() {}))
	default:
		panic("unknown job " + o.Job)
	}
}

// pausedWatch uses the plain stream, because etcd's client never stops reading.
func pausedWatch(ctx context.Context, client *clientv3.Client, pause time.Duration) error {
	stream, err := pb.NewWatchClient(client.ActiveConnection()).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: []byte("paused/"), RangeEnd: []byte("paused0")}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return err
	}
	if err := errorOf(stream.Recv()); err != nil {
		return err
	}
	put := putter(client, "paused/", 500_000)
	share(pausedEvents, 4, func() { insist(ctx, put) })
	if err := compact(ctx, client); err != nil {
		return err
	}
	time.Sleep(pause)
	for events := 0; events < pausedEvents; {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		if response.Canceled {
			return fmt.Errorf("the watch was canceled after %d events", events)
		}
		events += len(response.Events)
	}
	return nil
}

func pausedBackup(ctx context.Context, client *clientv3.Client, pause time.Duration, meanwhile func()) error {
	backup, err := client.SnapshotWithVersion(ctx)
	if err != nil {
		return err
	}
	meanwhile()
	time.Sleep(pause)
	return errors.Join(errorOf(io.Copy(io.Discard, backup.Snapshot)), backup.Snapshot.Close())
}
