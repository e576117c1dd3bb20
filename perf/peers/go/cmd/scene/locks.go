// The clients that give up often, and ask another member. They compete for a lock and in an election, or overwrite a key.

package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

const (
	contenders = 3
	// A contender gives up after one to two times this time.
	patience = 700 * time.Millisecond
	// holdTime lets a late withdrawal arrive while the winner still holds the lock.
	holdTime = 3 * time.Second
)

// entry waits at one member until the lease is first in a queue.
type entry func(context.Context, *clientv3.Client, clientv3.LeaseID) error

func lock(ctx context.Context, client *clientv3.Client, lease clientv3.LeaseID) error {
	request := &v3lockpb.LockRequest{Name: []byte("lock"), Lease: int64(lease)}
	return errorOf(v3lockpb.NewLockClient(client.ActiveConnection()).Lock(ctx, request))
}

func campaign(ctx context.Context, client *clientv3.Client, lease clientv3.LeaseID) error {
	request := &v3electionpb.CampaignRequest{Name: []byte("election"), Lease: int64(lease)}
	return errorOf(v3electionpb.NewElectionClient(client.ActiveConnection()).Campaign(ctx, request))
}

// contend records a failed call whenever a contender wins while another one holds the same queue.
func (l *load) contend(o order) {
	for kind, enter := range map[string]entry{"lock": lock, "election": campaign} {
		wins, owners := l.tally(o, kind), new(atomic.Int64)
		hold := func() {
			var err error
			if owners.Add(1) > 1 {
				err = errors.New("two clients have won at the same time")
			}
			wins.add(time.Now(), err)
			select {
			case <-time.After(holdTime):
			case <-l.running.Done():
			}
			owners.Add(-1)
		}
		for range contenders {
			l.tasks.Go(func() {
				for l.winOnce(o, enter, hold) == nil {
				}
			})
		}
	}
}

// winOnce asks random members with the same lease, and calls hold when one says that the lease has won.
//
// It then revokes the lease, because a repeated Unlock could delete the key of the next round.
// It fails only at the end of the scene.
func (l *load) winOnce(o order, enter entry, hold func()) error {
	// The lease outlives the scene.
	leases, err := grant(l.running, l.clients[o.Client], 1, 3600)
	if err != nil {
		return err
	}
	if err := l.askAround(o, func(ctx context.Context, client *clientv3.Client) error { return enter(ctx, client, leases[0]) }); err != nil {
		return err
	}
	hold()
	return l.askAround(o, func(ctx context.Context, client *clientv3.Client) error {
		if _, err := client.Revoke(ctx, leases[0]); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return err
		}
		return nil
	})
}

// overwrite puts a higher number with each attempt. It records a failed call if a put that it has given up replaces an answered one.
func (l *load) overwrite(o order) {
	oldValues := l.tally(o, "overwrite")
	l.tasks.Go(func() {
		var sent, answered int
		put := func(ctx context.Context, client *clientv3.Client) error {
			sent++
			answer, err := client.Put(ctx, "overwritten", strconv.Itoa(sent), clientv3.WithPrevKV())
			if err != nil {
				return err
			}
			if answer.PrevKv != nil {
				if found, _ := strconv.Atoi(string(answer.PrevKv.Value)); found < answered {
					oldValues.add(time.Now(), errors.New("an old value has replaced a newer one"))
				}
			}
			answered = sent
			return nil
		}
		for l.askAround(o, put) == nil {
			time.Sleep(time.Duration(o.PeriodMS) * time.Millisecond)
		}
	})
}

// askAround repeats a call at random members, and waits only briefly for each. It fails only at the end of the scene.
func (l *load) askAround(o order, do func(context.Context, *clientv3.Client) error) error {
	return insist(l.running, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, patience+rand.N(patience))
		defer cancel()
		return do(ctx, l.clients[o.Members[rand.N(len(o.Members))]])
	})
}
