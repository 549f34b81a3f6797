// Keelson serves the etcd v3 API from a revision-numbered log in SQL.
package main

import (
	"os"
	_ "time/tzdata" // containers have no time zones

	"github.com/keelson-io/keelson/internal/cli/root"
)

func main() {
	os.Exit(root.Execute(os.Args[1:]))
}
