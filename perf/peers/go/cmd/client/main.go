// client puts load on a cluster through etcd's Go client.
package main

import (
	"raftwire/perf/peers/clients"
	"raftwire/perf/peers/drivers"
)

func main() { drivers.ClientMain(clients.Connect) }
