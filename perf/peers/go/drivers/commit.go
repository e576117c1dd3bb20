// The commit program: one member of a cluster on etcd's raft, WAL and rafthttp.

package drivers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// CommitConfig configures a member. It is the body of start.
type CommitConfig struct {
	ID uint64 `json:"id"`
	// Cluster is ClusterHex as a number.
	Cluster    uint64 `json:"-"`
	ClusterHex string `json:"cluster"`
	// Dir is for the member's data, in etcd's layout.
	Dir string `json:"dir"`
	// A snapshot is taken when more than SnapshotEntries were applied since the last one. CatchUpEntries
	// stay in memory then.
	SnapshotEntries uint64 `json:"snapshot_entries"`
	CatchUpEntries  uint64 `json:"catch_up_entries"`
	// SnapshotState puts the state into the snapshots on disk. etcd has its state in a database instead.
	SnapshotState bool `json:"snapshot_state"`
}

// Voter is a member of a new cluster.
type Voter struct {
	ID  uint64 `json:"id"`
	URL string `json:"url"`
}

// CommitMember is a member on etcd's code.
type CommitMember interface {
	// URL returns the address of the listener.
	URL() string
	// Found creates a new cluster of these voters.
	Found(voters []Voter) error
	// Campaign makes this member the leader, and returns the term once it can serve proposals.
	Campaign(ctx context.Context) (term uint64, err error)
	// Propose puts a key, and returns when this member has applied the put. The slices can be reused then.
	Propose(ctx context.Context, key, value []byte) error
	// Inspect waits until everything that the cluster has committed is applied here, and calls look with
	// the state.
	Inspect(ctx context.Context, look func(s *State, applied uint64)) error
	Applied() uint64
	// Fsyncs returns how many fsyncs there were, of the WAL and of snapshot files.
	Fsyncs() (wal, snap uint64, err error)
	// SnapshotsSent returns how many snapshots were sent to members that fell behind.
	SnapshotsSent() uint64
	Stop() error
}

const (
	campaignTimeout = 30 * time.Second
	inspectTimeout  = 30 * time.Second
)

// CommitMain runs the commit program.
func CommitMain(start func(CommitConfig) (CommitMember, error)) {
	c := NewCommit(start)
	runLines("commit", c.Answer, c.stop)
}

// Commit answers the lines.
type Commit struct {
	startMember func(CommitConfig) (CommitMember, error)
	member      CommitMember
	founded     bool
}

func NewCommit(start func(CommitConfig) (CommitMember, error)) *Commit {
	return &Commit{startMember: start}
}

func (c *Commit) Answer(line []byte) any { return answer(line, c.do) }

func (c *Commit) do(op string, line []byte) (any, error) {
	switch {
	case op == "start":
		return c.start(line)
	case c.member == nil:
		return nil, errors.New(`the first op is "start"`)
	case op == "connect":
		return struct{}{}, c.connect(line)
	case op == "usage":
		return c.usage()
	case op == "stop":
		return stopped{}, c.stop()
	case op != "campaign" && op != "run" && op != "check":
		return nil, fmt.Errorf("no such op: %q", op)
	case !c.founded:
		return nil, errors.New(`the cluster is not founded: "connect" is missing`)
	case op == "campaign":
		return c.campaign()
	case op == "run":
		return runProposers(line, c.member.Propose)
	default:
		return c.check()
	}
}

func (c *Commit) start(line []byte) (_ any, err error) {
	if c.member != nil {
		return nil, errors.New("already started")
	}
	cmd := CommitConfig{SnapshotEntries: 10_000, CatchUpEntries: 5000}
	if err := json.Unmarshal(line, &cmd); err != nil {
		return nil, err
	}
	cmd.Cluster, err = strconv.ParseUint(cmd.ClusterHex, 16, 64)
	switch {
	case err != nil:
		return nil, err
	case cmd.ID == 0:
		return nil, errors.New("id is a number other than 0")
	case cmd.Dir == "":
		return nil, errors.New("dir is missing")
	case cmd.SnapshotEntries == 0:
		return nil, errors.New("snapshot_entries is a number other than 0")
	}
	if c.member, err = c.startMember(cmd); err != nil {
		return nil, err
	}
	return startedAt(c.member.URL()), nil
}

func (c *Commit) connect(line []byte) error {
	if c.founded {
		return errors.New("already founded")
	}
	var cmd struct {
		Members []Voter `json:"members"`
	}
	if err := json.Unmarshal(line, &cmd); err != nil {
		return err
	}
	err := c.member.Found(cmd.Members)
	c.founded = err == nil
	return err
}

func (c *Commit) campaign() (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), campaignTimeout)
	defer cancel()
	term, err := c.member.Campaign(ctx)
	return map[string]uint64{"term": term}, err
}

// CommitUsage is the answer to usage, since the process began.
type CommitUsage struct {
	RunUsage
	Fsyncs     uint64 `json:"fsyncs"`
	SnapFsyncs uint64 `json:"snap_fsyncs"`
	// SnapshotsSent explains a high use of memory: the log is not compacted for 30 s after a snapshot.
	SnapshotsSent uint64 `json:"snapshots_sent"`
	Applied       uint64 `json:"applied"`
}

func (c *Commit) usage() (_ any, err error) {
	answer := CommitUsage{RunUsage: CurrentUsage(), Applied: c.member.Applied(), SnapshotsSent: c.member.SnapshotsSent()}
	answer.Fsyncs, answer.SnapFsyncs, err = c.member.Fsyncs()
	return answer, err
}

// Checked is the answer to check. It is equal on members with equal states.
type Checked struct {
	Applied uint64 `json:"applied"`
	Keys    int    `json:"keys"`
	Hash    string `json:"hash"`
}

func (c *Commit) check() (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), inspectTimeout)
	defer cancel()
	var answer Checked
	err := c.member.Inspect(ctx, func(s *State, applied uint64) {
		answer = Checked{Applied: applied, Keys: s.Len(), Hash: fmt.Sprintf("%016x", s.Hash())}
	})
	return answer, err
}

func (c *Commit) stop() error {
	if c.member == nil {
		return nil
	}
	err := c.member.Stop()
	c.member, c.founded = nil, false
	return err
}
