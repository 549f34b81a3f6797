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

// requireAddress refuses to serve only the default socket in etcd's place, where clients expect a port.
func requireAddress(c *config.Config) error {
	s := &c.Server
	var sign string
	switch {
	case len(s.ListenClientURLs) > 0:
		return nil
	case isEtcd():
		sign = "it was started as etcd"
	case len(c.FromEtcd) > 0:
		sign = c.FromEtcd[0] + " is set"
	case s.ImportEtcd:
		sign = "--import-etcd is set"
	case len(s.AdvertiseClientURLs) > 0:
		sign = "--advertise-client-urls is set"
	default:
		return nil
	}
	return config.Usagef("--listen-client-urls is missing: clients probably expect a port, because %s, but keelson opens none by default. "+
		"etcd's default is --listen-client-urls=http://localhost:2379, which gives every user of this machine full access", sign)
}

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
