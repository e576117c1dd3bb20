// member runs a real etcd member, and a client to put load on it.
package main

import (
	"context"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdmain"

	"raftwire/perf/peers/drivers"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "settings" {
		printSettings(os.Args[2:])
		return
	}
	drivers.MemberMain(etcdmain.Main, connect)
}

func connect(endpoints []string) (drivers.Put, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second})
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, key, value string) error {
		_, err := client.Put(ctx, key, value)
		return err
	}, nil
}
