package clients

import (
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"raftwire/perf/peers/drivers"
	. "raftwire/perf/peers/testkit"
)

// start runs an etcd with more objects than a page has.
func start(t *testing.T) (drivers.ClientLoad, clientv3.KV) {
	config, anyPort := embed.NewConfig(), []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	config.Dir, config.LogLevel, config.UnsafeNoFsync = t.TempDir(), "fatal", true
	config.ListenClientUrls, config.ListenPeerUrls, config.EnableGRPCGateway = anyPort, anyPort, false
	etcd := Must(embed.StartEtcd(config))
	t.Cleanup(etcd.Close)
	<-etcd.Server.ReadyNotify()
	load := drivers.ClientLoad{Members: []string{etcd.Clients[0].Addr().String()},
		Connections: 2, Clients: 3, ValueBytes: 5, Keys: pageObjects + 1, Prefix: "/pods/"}
	member := Must(dial(t.Context(), load, 1))[0]
	for number := range load.Keys {
		Must(member.Put(t.Context(), fmt.Sprint(load.Prefix, number), "value"))
	}
	return load, member
}

const thirty = `{"duration_ms":60000,"operations":30,"compact_ms":0}`

func TestEachLoadDoesItsOperations(t *testing.T) {
	load, member := start(t)
	revision := func() int64 { return Must(member.Get(t.Context(), "x")).Header.Revision }
	for operation, writes := range map[string]int64{"put": 30, "list": 0, "kubernetes": 30} {
		load.Operation = operation
		before := revision()
		ran := Must(Must(Connect(t.Context(), load)).Run([]byte(thirty)))
		if written := revision() - before; ran.Ops != 30 || written != writes {
			t.Errorf("%s: %d operations and %d writes", operation, ran.Ops, written)
		}
	}
	if _, err := member.Get(t.Context(), "x", clientv3.WithRev(2)); err == nil {
		t.Error("nothing was compacted")
	}
}

func TestLostObjectsAreWrongAnswers(t *testing.T) {
	load, member := start(t)
	var connected []drivers.Clients
	for _, load.Operation = range []string{"list", "kubernetes"} {
		connected = append(connected, Must(Connect(t.Context(), load)))
	}
	Must(member.Delete(t.Context(), load.Prefix, clientv3.WithPrefix()))
	for at, clients := range connected {
		if _, err := clients.Run([]byte(thirty)); !errors.Is(err, drivers.ErrWrong) {
			t.Errorf("load %d: %v", at, err)
		}
	}
}

func TestAWatchNeedsEachEventWithItsPreviousPair(t *testing.T) {
	for at, event := range []*clientv3.Event{
		{Kv: &mvccpb.KeyValue{ModRevision: 2, Version: 2}, PrevKv: &mvccpb.KeyValue{Version: 1}},
		{Kv: &mvccpb.KeyValue{ModRevision: 1, Version: 3}, PrevKv: &mvccpb.KeyValue{Version: 1}},
		{Kv: &mvccpb.KeyValue{ModRevision: 1, Version: 2}},
	} {
		responses := make(chan clientv3.WatchResponse, 1)
		responses <- clientv3.WatchResponse{Events: []*clientv3.Event{event}}
		close(responses)
		if err := follow(responses, new(atomic.Int64)); !errors.Is(err, drivers.ErrWrong) {
			t.Errorf("event %d: %v", at, err)
		}
	}
}
