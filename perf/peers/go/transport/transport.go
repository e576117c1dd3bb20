// Package transport is etcd's rafthttp.Transport behind the drivers' interface.
// It has one peer and etcd's own listener, both with etcd's default configuration. The drivers take the place
// of raft.
package transport

import (
	"context"
	"net"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"raftwire/perf/peers/codec"
	"raftwire/perf/peers/drivers"
	"raftwire/perf/peers/pb"
)

type link struct {
	end      *drivers.End
	peer     types.ID
	url      string
	listener net.Listener
	server   *Server
	rafthttp *rafthttp.Transport
	rings
}

// Listen opens the listener. Connections wait until Connect adds the peer, as etcd adds its peers before it
// serves.
func Listen(config drivers.Config, end *drivers.End) (drivers.Link, error) {
	info, err := tlsInfo(config.TLS)
	if err != nil {
		return nil, err
	}
	listener, err := listen(info)
	if err != nil {
		return nil, err
	}
	l := &link{end: end, peer: types.ID(config.Peer), listener: listener,
		url: scheme(info) + "://" + listener.Addr().String()}
	logger := zap.New(Watcher(end.Logged))
	if l.rafthttp, err = New(logger, config.ID, config.Cluster, l.url); err != nil {
		return nil, err
	}
	l.rafthttp.TLSInfo, l.rafthttp.Raft, l.rafthttp.Snapshotter = info, raftEnd{end}, snap.New(logger, config.Snapshots)
	go func() {
		for err := range l.rafthttp.ErrorC {
			end.Critical(err)
		}
	}()
	return l, l.rafthttp.Start()
}

func (l *link) URL() string { return l.url }

func (l *link) Connect(url string, remote bool) error {
	// rafthttp would panic.
	if _, err := types.NewURLs([]string{url}); err != nil {
		return err
	}
	if l.server != nil {
		return nil
	}
	if remote {
		l.rafthttp.AddRemote(l.peer, []string{url})
	} else {
		l.rafthttp.AddPeer(l.peer, []string{url})
	}
	l.server = Serve(l.listener, l.rafthttp.Handler())
	return nil
}

func (l *link) Drop() {
	if l.server != nil {
		l.server.Drop()
	}
}

func (l *link) Stop() {
	l.listener.Close()
	l.rafthttp.Stop()
	if l.server != nil {
		l.server.Close()
	}
}

// raftEnd takes the place of raft.
type raftEnd struct{ end *drivers.End }

func (e raftEnd) Process(_ context.Context, m pb.Message) error {
	a := drivers.Arrival{Type: drivers.MessageType(pb.Value(m.Type)), From: pb.Value(m.From), To: pb.Value(m.To),
		Term: pb.Value(m.Term), Index: pb.Value(m.Index), Entries: len(m.Entries), Regular: true}
	for i := range m.Entries {
		a.PayloadBytes += len(m.Entries[i].Data)
		a.Regular = a.Regular && pb.Value(m.Entries[i].Index) == a.Index+1+uint64(i) &&
			len(m.Entries[i].Data) == len(m.Entries[0].Data)
	}
	if e.end.Arrived(a) {
		e.end.Record(codec.FromRaft(pb.Pointer(m)))
	}
	return nil
}

func (e raftEnd) IsIDRemoved(uint64) bool { return false }

func (e raftEnd) ReportUnreachable(uint64) { e.end.Unreachable() }

// ReportSnapshot does nothing, because the sender of a snapshot learns its outcome elsewhere.
func (e raftEnd) ReportSnapshot(uint64, raft.SnapshotStatus) {}
