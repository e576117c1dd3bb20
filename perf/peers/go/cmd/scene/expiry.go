// When the key of a lease ends, compared with the time that its client was told.

package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The lease that nobody renews is granted just before the events, and ends within most scenes.
const abandonedSeconds = 4

// life has the times of one key.
type life struct {
	mutex sync.Mutex
	// promised is the latest end that a grant or a renewal has told. deleted is when a watcher first saw the end.
	promised, deleted time.Time
}

func (it *life) promise(asked time.Time, seconds int64) {
	it.mutex.Lock()
	defer it.mutex.Unlock()
	if end := asked.Add(time.Duration(seconds) * time.Second); end.After(it.promised) {
		it.promised = end
	}
}

func (it *life) end() {
	it.mutex.Lock()
	defer it.mutex.Unlock()
	if it.deleted.IsZero() {
		it.deleted = time.Now()
	}
}

// lease puts a key with a new lease at one client, and watches for its end at all members.
func (l *load) lease(ctx context.Context, o order, seconds int64) (*life, clientv3.LeaseID, error) {
	client, key, it, asked := l.clients[o.Client], "leased/"+o.Client, new(life), time.Now()
	ids, err := grant(ctx, client, 1, seconds)
	if err != nil {
		return nil, 0, err
	}
	it.promise(asked, seconds)
	// Any member may be the first that knows of the end.
	for _, name := range o.Members {
		l.tasks.Go(func() {
			// A compaction may end the watch.
			for ; l.running.Err() == nil; time.Sleep(100 * time.Millisecond) {
				for response := range l.clients[name].Watch(l.running, key, clientv3.WithFilterPut()) {
					if len(response.Events) > 0 {
						it.end()
					}
				}
			}
		})
	}
	put := func(ctx context.Context) error {
		_, err := client.Put(ctx, key, "", clientv3.WithLease(ids[0]))
		if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			it.end()
			return nil
		}
		return err
	}
	return it, ids[0], insist(ctx, put)
}

// renewKey keeps a key alive, and records how much earlier it ends than its last renewal has promised.
func (l *load) renewKey(ctx context.Context, o order) error {
	it, id, err := l.lease(ctx, o, o.LeaseSeconds)
	if err != nil {
		return err
	}
	early := l.tally(o, "renewed key")
	l.every(o, func() {
		ctx, cancel := context.WithTimeout(l.running, l.timeout)
		defer cancel()
		asked := time.Now()
		if renewal, err := l.clients[o.Client].KeepAliveOnce(ctx, id); err == nil {
			it.promise(asked, renewal.TTL)
		}
	})
	l.atTheEnd = append(l.atTheEnd, func() {
		if !it.deleted.IsZero() {
			early.addSpan(it.deleted, it.promised)
		}
	})
	return nil
}

// abandonKey records for how long a key outlives a lease that nobody renews.
func (l *load) abandonKey(ctx context.Context, o order) error {
	it, _, err := l.lease(ctx, o, abandonedSeconds)
	if err != nil {
		return err
	}
	late := l.tally(o, "abandoned key")
	l.atTheEnd = append(l.atTheEnd, func() {
		it.end()
		late.addSpan(it.promised, it.deleted)
	})
	return nil
}
