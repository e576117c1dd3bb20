// The wal program: etcd's own writer and readers of the WAL and of snapshot files. Each run does one command, and
// prints one line of JSON.

package drivers

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// WALFiles reads and writes a WAL, and the snapshots that belong to it in another directory.
type WALFiles interface {
	// Read verifies the WAL, and reads it from its newest snapshot on. It neither locks nor changes it.
	Read(wal, snap string) (*WALContent, error)
	// Open reads the WAL as a starting member does. That locks it, and makes room for appending.
	Open(wal, snap string) (*WALContent, error)
	// Repair cuts off a torn tail. It returns true if the WAL is valid then.
	Repair(wal string) bool
	// Create creates a WAL.
	Create(wal, snap string, segmentBytes int64, member, cluster uint64) (WALWriter, error)
	// NewestSnapshot returns the snapshot that a member starts from.
	NewestSnapshot(wal, snap string) (*Snapshot, error)
}

// WALWriter is a WAL that is open for appending.
type WALWriter interface {
	// Save appends entries, and then the hard state unless it is zero.
	Save(HardState, List[Entry]) error
	// Snapshot writes the file, and then its record.
	Snapshot(Snapshot) error
	Close() error
}

type HardState struct {
	Term   uint64 `json:"term"`
	Vote   uint64 `json:"vote"`
	Commit uint64 `json:"commit"`
}

// WALContent is what etcd reads from a WAL.
type WALContent struct {
	Member, Cluster uint64
	HardState       HardState
	// These are of the snapshot before the entries, or zero.
	SnapshotIndex, SnapshotTerm uint64
	Entries                     List[Entry]
}

const walUsage = `usage: wal COMMAND

  version
  read DIR [--snap DIR]     verifies and reads a WAL, without changing it
  open DIR [--snap DIR]     opens it for appending, reads and closes it
  repair DIR                cuts a torn tail off
  write DIR [--snap DIR] [--entries N] [--bytes B] [--seed S] [--segment-bytes M]
            [--snapshot-at I] [--torn]
                            makes a WAL and reads it
  snap DIR [--snap DIR]     reads the snapshot that a member starts from

The default for snapshots is DIR/../snap.
`

// WALMain runs the wal program.
func WALMain(files WALFiles) {
	command := Command("wal")
	if len(os.Args) < 3 {
		exitWithUsage(walUsage)
	}
	answer := WALCommand(files, command, os.Args[2], os.Args[3:])
	ExitOnError("wal", json.NewEncoder(os.Stdout).Encode(answer))
	if _, failed := answer.(WALFailure); failed || answer == (Repaired{Repaired: false}) {
		os.Exit(1)
	}
}

// WALFailure is the answer to a command that failed. Kind is "torn" if the log ends within a record, "panic" if etcd
// panicked, or "error".
type WALFailure struct {
	Error string `json:"error"`
	Kind  string `json:"kind"`
}

// WALCommand does one command.
func WALCommand(files WALFiles, command, dir string, args []string) (answer any) {
	defer func() {
		if reason := recover(); reason != nil {
			answer = WALFailure{fmt.Sprint(reason), "panic"}
		}
	}()
	answer, err := walCommand(files, command, dir, args)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return WALFailure{err.Error(), "torn"}
	case err != nil:
		return WALFailure{err.Error(), "error"}
	}
	return answer
}

func walCommand(files WALFiles, command, dir string, args []string) (any, error) {
	flags := flag.NewFlagSet("wal "+command, flag.ContinueOnError)
	snap := filepath.Join(dir, "..", "snap")
	var plan walPlan
	if command != "repair" {
		flags.StringVar(&snap, "snap", snap, "directory of the snapshots")
	}
	if command == "write" {
		plan.flags(flags)
	}
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if flags.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	switch command {
	case "read":
		return described(files.Read(dir, snap))
	case "open":
		return described(files.Open(dir, snap))
	case "write":
		if err := plan.write(files, dir, snap); err != nil {
			return nil, err
		}
		return described(files.Read(dir, snap))
	case "repair":
		return Repaired{files.Repair(dir)}, nil
	case "snap":
		s, err := files.NewestSnapshot(dir, snap)
		if err != nil {
			return nil, err
		}
		sum := sha256.Sum256(s.Data)
		return SnapshotDescribed{s.Metadata.Index, s.Metadata.Term, s.Metadata.ConfState,
			len(s.Data), hex.EncodeToString(sum[:])}, nil
	}
	return nil, fmt.Errorf("unknown command: %q", command)
}

// Repaired is the answer to repair.
type Repaired struct {
	Repaired bool `json:"repaired"`
}

// SnapshotDescribed is the answer to snap.
type SnapshotDescribed struct {
	Index     uint64    `json:"index"`
	Term      uint64    `json:"term"`
	ConfState ConfState `json:"conf_state"`
	DataBytes int       `json:"data_bytes"`
	SHA256    string    `json:"sha256"`
}

// WALDescribed is the answer to read, open and write.
type WALDescribed struct {
	Member    uint64      `json:"member"`
	Cluster   uint64      `json:"cluster"`
	HardState HardState   `json:"hard_state"`
	Snapshot  WALPosition `json:"snapshot"`
	// The indexes of the first and the last entry, or zero.
	First   uint64 `json:"first"`
	Last    uint64 `json:"last"`
	Entries int    `json:"entries"`
	// SHA256 is over each entry's term, index, type and length of data, in eight bytes each, big-endian, and
	// its data.
	SHA256 string `json:"sha256"`
}

type WALPosition struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

func described(c *WALContent, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	d := WALDescribed{Member: c.Member, Cluster: c.Cluster, HardState: c.HardState,
		Snapshot: WALPosition{c.SnapshotIndex, c.SnapshotTerm}, Entries: len(c.Entries)}
	if n := len(c.Entries); n > 0 {
		d.First, d.Last = c.Entries[0].Index, c.Entries[n-1].Index
	}
	h := sha256.New()
	for _, e := range c.Entries {
		binary.Write(h, binary.BigEndian, []uint64{e.Term, e.Index, uint64(e.Type), uint64(len(e.Data))})
		h.Write(e.Data)
	}
	d.SHA256 = hex.EncodeToString(h.Sum(nil))
	return d, nil
}
