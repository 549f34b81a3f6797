package root

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/config"
)

// isEtcd reports whether the program is installed under the name etcd, for tools that
// start etcd.
func isEtcd() bool { return filepath.Base(os.Args[0]) == "etcd" }

// etcdProxyCommands returns the proxy commands of etcd's program, which keelson does not have.
// They only say so.
func etcdProxyCommands() (all []*cobra.Command) {
	for _, name := range []string{"gateway", "grpc-proxy"} {
		all = append(all, &cobra.Command{
			Use: name, Hidden: true, DisableFlagParsing: true,
			RunE: func(*cobra.Command, []string) error {
				return config.Usagef("keelson has no %s: connect clients to the server itself", name)
			},
		})
	}
	return all
}
