package drivers

import "sync"

// PeerStreams tracks the streams to all peers of a member.
type PeerStreams struct {
	// peers has the *streams of each peer. The keys are the peers' ids as etcd prints them.
	peers sync.Map
}

// Logged handles a line of rafthttp's log.
func (p *PeerStreams) Logged(l Log) {
	if l.Peer != "" {
		p.of(l.Peer).logged(l)
	}
}

// Missing returns the streams from and to a peer that are not connected.
func (p *PeerStreams) Missing(peer string) []string { return p.of(peer).missing(reads, writes) }

func (p *PeerStreams) of(peer string) *streams {
	s, _ := p.peers.LoadOrStore(peer, &streams{})
	return s.(*streams)
}
