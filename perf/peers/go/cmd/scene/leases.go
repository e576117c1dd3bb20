// The leases that clients keep alive.

package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func grant(ctx context.Context, client *clientv3.Client, count, seconds int64) ([]clientv3.LeaseID, error) {
	var ids []clientv3.LeaseID
	var mutex sync.Mutex
	share(count, 100, func() {
		insist(ctx, func(ctx context.Context) error {
			lease, err := client.Grant(ctx, seconds)
			if err == nil {
				mutex.Lock()
				defer mutex.Unlock()
				ids = append(ids, lease.ID)
			}
			return err
		})
	})
	return ids, ctx.Err()
}

// loss returns a function that records a lost lease. Only the first one counts, because an outage takes many at once.
func (l *load) loss(o order) func() {
	lost := l.tally(o, "lease")
	return sync.OnceFunc(func() {
		if l.running.Err() == nil {
			lost.add(time.Now(), errors.New("a lease has expired, or no renewal was answered in its time"))
		}
	})
}

// keepAlive renews leases on the one stream of a client.
func (l *load) keepAlive(ctx context.Context, client *clientv3.Client, o order) error {
	ids, err := grant(ctx, client, o.Count, o.LeaseSeconds)
	lose := l.loss(o)
	for _, id := range ids {
		renewals, err := client.KeepAlive(l.running, id)
		if err != nil {
			return err
		}
		l.tasks.Go(func() {
			for range renewals {
			}
			lose()
		})
	}
	return err
}

// renewSerially renews leases with one call after the other. A round takes at least a third of their time.
func (l *load) renewSerially(ctx context.Context, client *clientv3.Client, o order) error {
	ids, err := grant(ctx, client, o.Count, o.LeaseSeconds)
	lose := l.loss(o)
	l.tasks.Go(func() {
		for rounds := time.Tick(time.Duration(o.LeaseSeconds) * time.Second / 3); l.running.Err() == nil; {
			for _, id := range ids {
				ctx, cancel := context.WithTimeout(l.running, l.timeout)
				if _, err := client.KeepAliveOnce(ctx, id); errors.Is(err, rpctypes.ErrLeaseNotFound) {
					lose()
				}
				cancel()
			}
			select {
			case <-rounds:
			case <-l.running.Done():
			}
		}
	})
	return err
}
