// Clients that do what the API servers of Kubernetes do: update, watch and compact.

package clients

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftwire/perf/peers/drivers"
)

// objects are the stored objects, with a watch on each member.
type objects struct {
	load   drivers.ClientLoad
	member clientv3.KV
	// pairs has each key with its last revision. Only one client updates each of them.
	pairs []*mvccpb.KeyValue
	// revision grows by one with each acknowledged update.
	revision atomic.Int64
	// watched has the last revision that each watch has received.
	watched  []atomic.Int64
	failures chan error
}

func watchObjects(ctx context.Context, load drivers.ClientLoad) (*objects, error) {
	members, err := dial(ctx, load, len(load.Members))
	if err != nil {
		return nil, err
	}
	o := &objects{load: load, member: members[0], watched: make([]atomic.Int64, len(members)), failures: make(chan error, len(members))}
	if err := o.readKeys(ctx); err != nil {
		return nil, err
	}
	for at, member := range members {
		o.watched[at].Store(o.revision.Load())
		events := member.Watch(clientv3.WithRequireLeader(ctx), load.Prefix,
			clientv3.WithPrefix(), clientv3.WithRev(o.revision.Load()+1), clientv3.WithPrevKV())
		go func() { o.failures <- follow(events, &o.watched[at]) }()
	}
	return o, nil
}

// readKeys reads in pages, because one large range would raise the memory of etcd before it is measured.
func (o *objects) readKeys(ctx context.Context) error {
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(o.load.Prefix))
	for from := o.load.Prefix; len(o.pairs) < max(o.load.Keys, o.load.Clients); {
		page, err := o.member.Get(ctx, from, end, clientv3.WithLimit(pageObjects), clientv3.WithKeysOnly())
		if err != nil {
			return err
		}
		if len(page.Kvs) == 0 {
			return fmt.Errorf("the cluster has only %d objects", len(o.pairs))
		}
		o.pairs = append(o.pairs, page.Kvs...)
		o.revision.Store(page.Header.Revision)
		from = string(o.pairs[len(o.pairs)-1].Key) + "\x00"
	}
	return nil
}

// follow checks events until the watch fails. Each revision is one update, so the events have consecutive revisions.
func follow(responses clientv3.WatchChan, watched *atomic.Int64) error {
	for response := range responses {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			next := watched.Load() + 1
			if event.Kv.ModRevision != next || event.PrevKv == nil || event.PrevKv.Version+1 != event.Kv.Version {
				return fmt.Errorf("%w: a watch lacks revision %d, or its previous pair", drivers.ErrWrong, next)
			}
			watched.Store(next)
		}
	}
	return context.Canceled
}

func (o *objects) updater(member clientv3.KV, number int) drivers.Operation {
	random, value := draw(o.load, number)
	return func(ctx context.Context) error {
		pair := o.pairs[number+o.load.Clients*random.Intn(len(o.pairs)/o.load.Clients)]
		key := string(pair.Key)
		response, err := member.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", pair.ModRevision)).
			Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit()
		if err != nil {
			return err
		}
		if !response.Succeeded {
			return fmt.Errorf("%w: a transaction on %s failed without a conflict", drivers.ErrWrong, key)
		}
		pair.ModRevision = response.Header.Revision
		o.revision.Add(1)
		return nil
	}
}

func (o *objects) settle(ctx context.Context) error {
	for at := range o.watched {
		for o.watched[at].Load() < o.revision.Load() {
			select {
			case err := <-o.failures:
				return err
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(time.Millisecond):
			}
		}
	}
	return nil
}

// compact removes only versions that all watches have passed.
func (o *objects) compact(ctx context.Context, after time.Duration) error {
	revision := o.revision.Load()
	for at := range o.watched {
		revision = min(revision, o.watched[at].Load())
	}
	time.Sleep(after)
	_, err := o.member.Compact(ctx, revision, clientv3.WithCompactPhysical())
	return err
}
