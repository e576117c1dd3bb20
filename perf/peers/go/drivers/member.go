package drivers

import "os"

const memberUsage = `usage: member COMMAND

  version         prints the versions of etcd, raft and Go
  etcd ARGS...    runs etcd with these arguments
  load FLAGS...   puts keys; see load --help
  settings FILE.. prints what etcd reads from each configuration file
`

// MemberMain runs the member program.
func MemberMain(etcd func(args []string), connect func(endpoints []string) (Put, error)) {
	switch Command("member") {
	case "etcd":
		os.Args = append([]string{"etcd"}, os.Args[2:]...)
		etcd(os.Args)
	case "load":
		ExitOnError("member", Load(os.Args[2:], os.Stdout, connect))
	default:
		exitWithUsage(memberUsage)
	}
}
