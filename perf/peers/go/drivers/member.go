package drivers

import (
	"fmt"
	"os"
)

const memberUsage = `usage: member COMMAND

  version         prints the versions of etcd, raft and Go
  etcd ARGS...    runs etcd with these arguments
  load FLAGS...   puts keys; see load --help
  settings FILE.. prints what etcd reads from each configuration file
`

// MemberMain runs the member program.
func MemberMain(etcd func(args []string), connect func(endpoints []string) (Put, error)) {
	if len(os.Args) < 2 {
		fmt.Fprint(os.Stderr, memberUsage)
		os.Exit(2)
	}
	var err error
	switch os.Args[1] {
	case "version":
		err = PrintVersion(os.Stdout)
	case "etcd":
		os.Args = append([]string{"etcd"}, os.Args[2:]...)
		etcd(os.Args)
	case "load":
		err = Load(os.Args[2:], os.Stdout, connect)
	default:
		fmt.Fprint(os.Stderr, memberUsage)
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "member:", err)
		os.Exit(1)
	}
}
