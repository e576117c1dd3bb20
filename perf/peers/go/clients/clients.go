// Package clients has the loads of `raftwire bench client` on etcd's Go client.
package clients

import (
	"context"
	"errors"
	"fmt"
	"math/rand"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftwire/perf/peers/drivers"
)

// pageObjects is the default of kubectl and of client-go.
const pageObjects = 500

// Connect creates the clients of a load. Their connections close when ctx ends.
func Connect(ctx context.Context, load drivers.ClientLoad) (all drivers.Clients, err error) {
	if min(len(load.Members), load.Connections, load.Clients, load.Keys, load.ValueBytes) < 1 {
		return all, errors.New("a load needs members, connections, clients, keys and value_bytes")
	}
	connections, err := dial(ctx, load, load.Connections)
	if err != nil {
		return all, err
	}
	var client func(member clientv3.KV, number int) drivers.Operation
	switch load.Operation {
	case "put":
		client = func(member clientv3.KV, number int) drivers.Operation { return putter(member, load, number) }
	case "list":
		client = func(member clientv3.KV, _ int) drivers.Operation { return lister(member, load) }
	case "kubernetes":
		objects, err := watchObjects(ctx, load)
		if err != nil {
			return all, err
		}
		client, all.Settle, all.Compact = objects.updater, objects.settle, objects.compact
	default:
		return all, fmt.Errorf("unknown operation %q", load.Operation)
	}
	for number := range load.Clients {
		all.Each = append(all.Each, client(connections[number%len(connections)], number))
	}
	return all, nil
}

// dial opens connections to the members in turn, with the client's default settings.
func dial(ctx context.Context, load drivers.ClientLoad, count int) (connections []*clientv3.Client, err error) {
	config := clientv3.Config{Context: ctx}
	if load.Certificate != "" {
		if config.TLS, err = (transport.TLSInfo{TrustedCAFile: load.Certificate}).ClientConfig(); err != nil {
			return nil, err
		}
	}
	for at := range count {
		config.Endpoints = []string{load.Members[at%len(load.Members)]}
		connection, err := clientv3.New(config)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { connection.Close() })
		connections = append(connections, connection)
	}
	return connections, nil
}

// draw returns the random numbers of a client, and the value that it puts.
func draw(load drivers.ClientLoad, number int) (*rand.Rand, string) {
	random := rand.New(rand.NewSource(int64(load.Seed) ^ int64(number)<<32))
	value := make([]byte, load.ValueBytes)
	random.Read(value)
	return random, string(value)
}

func putter(member clientv3.KV, load drivers.ClientLoad, number int) drivers.Operation {
	random, value := draw(load, number)
	return func(ctx context.Context) error {
		_, err := member.Put(ctx, fmt.Sprintf("%08d", random.Intn(load.Keys)), value)
		return err
	}
}

// lister reads all objects in pages, again and again. All pages of a list have the revision of the first.
func lister(member clientv3.KV, load drivers.ClientLoad) drivers.Operation {
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(load.Prefix))
	from, left, revision := load.Prefix, load.Keys, int64(0)
	return func(ctx context.Context) error {
		page, err := member.Get(ctx, from, end, clientv3.WithLimit(pageObjects), clientv3.WithRev(revision))
		if err != nil {
			return err
		}
		if len(page.Kvs) != min(left, pageObjects) || page.Count != int64(left) {
			return fmt.Errorf("%w: a page has %d of %d pairs, while %d are left", drivers.ErrWrong, len(page.Kvs), page.Count, left)
		}
		for _, pair := range page.Kvs {
			if string(pair.Key) < from || len(pair.Value) != load.ValueBytes {
				return fmt.Errorf("%w: %q is out of order, or has another length", drivers.ErrWrong, pair.Key)
			}
			from = string(pair.Key) + "\x00"
		}
		if left -= len(page.Kvs); left == 0 {
			from, left, revision = load.Prefix, load.Keys, 0
		} else if revision == 0 {
			revision = page.Header.Revision
		}
		return nil
	}
}
