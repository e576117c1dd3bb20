// The listener and the server for peers, with etcd's default configuration.

package transport

import (
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/soheilhy/cmux"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
	stats "go.etcd.io/etcd/server/v3/etcdserver/api/v2stats"
	"go.uber.org/zap"

	"raftwire/perf/peers/drivers"
)

// New returns rafthttp for the member at url. The caller adds raft and the snapshots, and starts it.
func New(logger *zap.Logger, id, cluster uint64, url string) (*rafthttp.Transport, error) {
	urls, err := types.NewURLs([]string{url})
	return &rafthttp.Transport{
		Logger: logger,
		// etcd uses this with its default election timeout of 1 s.
		DialTimeout: 2 * time.Second,
		ID:          types.ID(id),
		URLs:        urls,
		ClusterID:   types.ID(cluster),
		ServerStats: stats.NewServerStats("raftwire", types.ID(id).String()),
		LeaderStats: stats.NewLeaderStats(logger, types.ID(id).String()),
		ErrorC:      make(chan error, 1),
	}, err
}

// tlsInfo returns etcd's settings for TLS. They are empty without it.
func tlsInfo(tls *drivers.TLS) (transport.TLSInfo, error) {
	switch {
	case tls == nil:
		return transport.TLSInfo{}, nil
	case tls.Auto != "":
		return transport.SelfCert(zap.NewNop(), tls.Auto, []string{"127.0.0.1:0"}, 1)
	}
	return transport.TLSInfo{CertFile: tls.Cert, KeyFile: tls.Key, TrustedCAFile: tls.CA, ClientCertAuth: true}, nil
}

// Listener opens a listener. Connections wait until Serve is called.
func Listener() (net.Listener, error) { return listen(transport.TLSInfo{}) }

func listen(info transport.TLSInfo) (net.Listener, error) {
	return transport.NewListenerWithOpts("127.0.0.1:0", scheme(info),
		transport.WithTLSInfo(&info),
		transport.WithSocketOpts(&transport.SocketOpts{}),
		transport.WithTimeout(rafthttp.ConnReadTimeout, rafthttp.ConnWriteTimeout))
}

func scheme(info transport.TLSInfo) string {
	if info.Empty() {
		return "http"
	}
	return "https"
}

// Serve begins to serve rafthttp's handler.
func Serve(listener net.Listener, handler http.Handler) *Server {
	mux := http.NewServeMux()
	mux.HandleFunc("/", http.NotFound)
	mux.Handle(rafthttp.RaftPrefix, handler)
	mux.Handle(rafthttp.RaftPrefix+"/", handler)
	server := &Server{open: make(map[net.Conn]struct{})}
	server.Server = http.Server{Handler: mux, ReadTimeout: 5 * time.Minute, ErrorLog: log.New(io.Discard, "", 0),
		ConnState: server.track}
	// etcd keeps cmux here, although only HTTP is left to match.
	m := cmux.New(listener)
	go server.Serve(m.Match(cmux.Any()))
	go m.Serve()
	return server
}

// Server can close all its connections at once, like a broken network.
type Server struct {
	http.Server
	mu   sync.Mutex
	open map[net.Conn]struct{}
}

func (s *Server) track(conn net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch state {
	case http.StateNew:
		s.open[conn] = struct{}{}
	case http.StateClosed:
		delete(s.open, conn)
	}
}

// Drop closes the connections. The server accepts new ones.
func (s *Server) Drop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.open {
		conn.Close()
	}
}
