// The clients of a scene, on etcd's Go client with its default settings.

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	setUpTime    = 3 * time.Minute
	burstWriters = 32
)

// order is a line of the input. Each op uses some of the fields.
type order struct {
	Op string `json:"op"`
	// Endpoints has the URLs that each client knows.
	Endpoints     map[string][]string `json:"endpoints"`
	Client        string              `json:"client"`
	Job           string              `json:"job"`
	Key           string              `json:"key"`
	Value         string              `json:"value"`
	Count         int64               `json:"count"`
	Bytes         int                 `json:"bytes"`
	PeriodMS      int64               `json:"period_ms"`
	TimeoutMS     int64               `json:"timeout_ms"`
	LeaseSeconds  int64               `json:"lease_seconds"`
	RequireLeader bool                `json:"require_leader"`
	// Members has the clients that know one member each.
	Members []string `json:"members"`
}

type operation func(context.Context) error

type load struct {
	clients map[string]*clientv3.Client
	timeout time.Duration
	// No call begins after running has ended.
	running context.Context
	stop    func()
	tasks   sync.WaitGroup
	tallies []*tally
	// These functions run when all tasks have ended.
	atTheEnd []func()
}

// runClients answers each order with a line, until the op stop or an error.
func runClients() error {
	l := load{clients: map[string]*clientv3.Client{}}
	l.running, l.stop = context.WithCancel(context.Background())
	for input := json.NewDecoder(os.Stdin); ; fmt.Println("{}") {
		var o order
		if err := input.Decode(&o); err != nil {
			return err
		}
		if o.Op == "stop" {
			return json.NewEncoder(os.Stdout).Encode(l.finish())
		}
		if err := l.obey(o); err != nil {
			return fmt.Errorf("%s: %w", o.Op, err)
		}
	}
}

func (l *load) obey(o order) (err error) {
	ctx, cancel := context.WithTimeout(l.running, setUpTime)
	defer cancel()
	client := l.clients[o.Client]
	switch o.Op {
	case "connect":
		l.timeout = time.Duration(o.TimeoutMS) * time.Millisecond
		for name, endpoints := range o.Endpoints {
			if l.clients[name], err = clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}); err != nil {
				break
			}
		}
	case "put":
		err = insist(ctx, func(ctx context.Context) error { return errorOf(client.Put(ctx, o.Key, o.Value)) })
	case "fill":
		put := putter(client, "data/", o.Bytes)
		share(o.Count, 4, func() { insist(ctx, put) })
		err = ctx.Err()
	case "start":
		err = l.start(ctx, client, o)
	case "serial":
		err = l.renewSerially(ctx, client, o)
	case "contend":
		l.contend(o)
	case "overwrite":
		l.overwrite(o)
	case "renew":
		err = l.renewKey(ctx, o)
	case "abandon":
		err = l.abandonKey(ctx, o)
	case "prepare":
		err = prepareJob(ctx, client, o.Job)
	case "job":
		calls := l.tally(o, "job")
		l.tasks.Go(func() { l.runJob(client, o, calls) })
	case "stream":
		l.repeat(o, "large put", putter(client, "stream/", o.Bytes))
	case "burst":
		calls, put := l.tally(o, "burst"), putter(client, "burst/", o.Bytes)
		l.tasks.Go(func() {
			share(o.Count, burstWriters, func() {
				if l.running.Err() == nil {
					l.measure(calls, put)
				}
			})
		})
	default:
		err = errors.New("unknown op")
	}
	return err
}

// start begins the small calls, the watch and the leases of one client.
func (l *load) start(ctx context.Context, client *clientv3.Client, o order) error {
	long, err := grant(ctx, client, 1, 3600)
	if err != nil {
		return err
	}
	if err := l.keepAlive(ctx, client, o); err != nil {
		return err
	}
	events, key := l.tally(o, "watch"), "small/"+o.Client
	l.tasks.Go(func() { l.watch(client, o.RequireLeader, events) })
	l.repeat(o, "put", func(ctx context.Context) error { return errorOf(client.Put(ctx, key, "value")) })
	l.repeat(o, "read", func(ctx context.Context) error { return errorOf(client.Get(ctx, key)) })
	l.repeat(o, "serializable read", func(ctx context.Context) error {
		return errorOf(client.Get(ctx, key, clientv3.WithSerializable()))
	})
	l.repeat(o, "time to live", func(ctx context.Context) error { return errorOf(client.TimeToLive(ctx, long[0])) })
	// Single renewals hang in grpc-proxy at random, also in front of etcd.
	if o.Client != "grpc-proxy" {
		l.repeat(o, "renewal", func(ctx context.Context) error { return errorOf(client.KeepAliveOnce(ctx, long[0])) })
	}
	return nil
}

// watch records the times between two responses. A watch that ends counts as a failed call.
func (l *load) watch(client *clientv3.Client, requireLeader bool, events *tally) {
	ctx, last := l.running, time.Now()
	if requireLeader {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	for ctx.Err() == nil {
		var err error
		for response := range client.Watch(ctx, "small/", clientv3.WithPrefix()) {
			if err = response.Err(); err == nil {
				events.add(last, nil)
				last = time.Now()
			}
		}
		if ctx.Err() == nil {
			events.add(time.Now(), cmp.Or(err, errors.New("the watch has ended")))
			time.Sleep(time.Second)
		}
	}
	events.add(last, nil)
}

// repeat begins a call in each period, also while earlier ones wait. So both programs get the same load.
func (l *load) repeat(o order, kind string, do operation) {
	calls := l.tally(o, kind)
	l.every(o, func() { l.measure(calls, do) })
}

func (l *load) every(o order, do func()) {
	period := time.Duration(o.PeriodMS) * time.Millisecond
	phase := time.Duration(len(l.tallies)) * 37 * time.Millisecond % period
	l.tasks.Go(func() {
		time.Sleep(phase)
		for ticks := time.Tick(period); l.running.Err() == nil; <-ticks {
			l.tasks.Go(do)
		}
	})
}

func (l *load) measure(calls *tally, do operation) {
	ctx, cancel := context.WithTimeout(context.Background(), l.timeout)
	defer cancel()
	began := time.Now()
	calls.add(began, do(ctx))
}

func (l *load) tally(o order, kind string) *tally {
	for _, it := range l.tallies {
		if it.client == o.Client && it.kind == kind {
			return it
		}
	}
	l.tallies = append(l.tallies, &tally{client: o.Client, kind: kind})
	return l.tallies[len(l.tallies)-1]
}

func (l *load) finish() (all []figures) {
	end := time.Now()
	l.stop()
	l.tasks.Wait()
	for _, do := range l.atTheEnd {
		do()
	}
	for _, it := range l.tallies {
		all = append(all, it.figures(end))
	}
	return all
}

// putter puts a new key each time, with a value that cannot be compressed.
func putter(client *clientv3.Client, prefix string, bytes int) operation {
	var number atomic.Int64
	return func(ctx context.Context) error {
		return errorOf(client.Put(ctx, fmt.Sprint(prefix, number.Add(1)), randomValue(bytes)))
	}
}

// share lets some workers call do, count times in all.
func share(count int64, workers int, do func()) {
	var begun atomic.Int64
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for begun.Add(1) <= count {
				do()
			}
		})
	}
	all.Wait()
}

// insist repeats a call until it succeeds or ctx ends.
func insist(ctx context.Context, do operation) error {
	for {
		if err := do(ctx); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func errorOf[T any](_ T, err error) error { return err }
