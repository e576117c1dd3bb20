// scene has the clients and the middleboxes of `raftwire scenes`.
package main

import (
	"errors"
	"os"

	"raftwire/perf/peers/drivers"
)

func main() {
	err := errors.New("usage: scene clients | scene middlebox FRONT PROXY")
	switch command := drivers.Command("scene"); {
	case command == "clients":
		err = runClients()
	case command == "middlebox" && len(os.Args) == 4:
		err = runMiddlebox(os.Args[2], os.Args[3])
	}
	drivers.ExitOnError("scene", err)
}
