// When the key of a lease ends, compared with the time that its client was told.

package main

import (
	"context"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The lease that nobody renews is granted about 5 s before the events, and ends in the shortest scene too.
const abandonedSeconds = 8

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

// expire records how much too early the key of a renewed lease ends, for each member that renews one.
// It also records how much too late the key ends whose lease nobody renews.
func (l *load) expire(ctx context.Context, o order) error {
	lives := map[string]*life{}
	begin := func(name string, seconds int64) (*life, clientv3.LeaseID, error) {
		client, key, it, asked := l.clients[name], "leased/"+name, new(life), time.Now()
		ids, err := grant(ctx, client, 1, seconds)
		if err != nil {
			return nil, 0, err
		}
		it.promise(asked, seconds)
		lives[key] = it
		return it, ids[0], errorOf(client.Put(ctx, key, "", clientv3.WithLease(ids[0])))
	}
	for _, name := range o.Members {
		it, id, err := begin(name, o.LeaseSeconds)
		if err != nil {
			return err
		}
		own := order{Client: name, PeriodMS: o.PeriodMS}
		early := l.tally(own, "early end")
		l.every(own, func() {
			ctx, cancel := context.WithTimeout(l.running, l.timeout)
			defer cancel()
			asked := time.Now()
			if renewal, err := l.clients[name].KeepAliveOnce(ctx, id); err == nil {
				it.promise(asked, renewal.TTL)
			}
		})
		l.atTheEnd = append(l.atTheEnd, func() {
			if !it.deleted.IsZero() {
				early.addSpan(it.deleted, it.promised)
			}
		})
	}
	abandoned, _, err := begin(o.Client, abandonedSeconds)
	if err != nil {
		return err
	}
	late := l.tally(o, "late end")
	l.atTheEnd = append(l.atTheEnd, func() {
		abandoned.end()
		late.addSpan(abandoned.promised, abandoned.deleted)
	})
	// Any member may be the first that knows of an end.
	for _, name := range o.Members {
		l.tasks.Go(func() {
			for response := range l.clients[name].Watch(l.running, "leased/", clientv3.WithPrefix(), clientv3.WithFilterPut()) {
				for _, event := range response.Events {
					lives[string(event.Kv.Key)].end()
				}
			}
		})
	}
	return nil
}
