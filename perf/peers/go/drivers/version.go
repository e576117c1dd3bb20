// The versions that the linker recorded.

package drivers

import (
	"errors"
	"runtime"
	"runtime/debug"
	"strings"
)

// Version has etcd's version as etcd prints it, and raft's as its module has it. The client program has no raft.
type Version struct {
	Etcd string `json:"etcd"`
	Raft string `json:"raft"`
	Go   string `json:"go"`
}

func version() (Version, error) {
	v := Version{Go: runtime.Version()}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v, errors.New("built without build information")
	}
	for _, dep := range info.Deps {
		switch dep.Path {
		case "go.etcd.io/etcd/server/v3", "go.etcd.io/etcd/client/v3":
			v.Etcd = strings.TrimPrefix(dep.Version, "v")
		case "go.etcd.io/raft/v3":
			v.Raft = dep.Version
		}
	}
	if v.Etcd == "" {
		return v, errors.New("etcd is missing in the build information")
	}
	return v, nil
}

// started is the answer to start.
type started struct {
	URL     string `json:"url"`
	Version string `json:"version"`
	Go      string `json:"go"`
}

func startedAt(url string) started {
	// A test has no build information.
	v, _ := version()
	return started{URL: url, Version: v.Etcd, Go: v.Go}
}
