package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
)

// ElectionWait is how long read-only commands wait for a leader before they fall back to a
// server's local data. A normal election takes less.
const ElectionWait = 2 * time.Second

// Connect returns a client of one of the endpoints of p, if possible one with a leader.
func (a *AccessFlags) Connect(ctx context.Context, p Location, second bool, patience time.Duration) (client *clientv3.Client, leader bool, err error) {
	c := a.ClientConfig(second)
	c.Endpoints = strings.Split(p.Address, ",")
	return remote.Connect(ctx, c, patience)
}

// Dial returns a client of a server that has a leader, for commands that write, or whose
// result must be current. The cluster gets three dial timeouts to elect one.
func (a *AccessFlags) Dial(ctx context.Context, p Location, second bool) (*clientv3.Client, error) {
	client, leader, err := a.Connect(ctx, p, second, 3*a.DialTimeout)
	switch {
	case errors.Is(err, remote.ErrNoLeader):
		return nil, fmt.Errorf("%w: start the other members, or stop this node and name its data directory instead", err)
	case err != nil:
		return nil, err
	case leader:
		return client, nil
	}
	err = fmt.Errorf("%s: %w: nothing was changed", p, remote.ErrNoLeader)
	if !second {
		err = fmt.Errorf("%w, since its data may be stale: start the other members; if they are permanently lost, save this node's data with keelson snapshot save, and use that file, which may lack the latest writes", err)
	}
	return nil, errors.Join(err, client.Close())
}

// ServerFlags are etcdctl's connection flags.
type ServerFlags struct {
	remote.Config
}

const dialTimeout = 5 * time.Second

// Add registers the flags, except --endpoints.
func (s *ServerFlags) Add(f *pflag.FlagSet) {
	f.StringVar(&s.CACert, "cacert", "", "`file` with the CA of the server's certificate; each connection flag can also be set by a variable, such as ETCDCTL_CACERT")
	f.StringVar(&s.Cert, "cert", "", "`file` with this client's certificate")
	f.StringVar(&s.Key, "key", "", "`file` with the key of that certificate")
	f.BoolVar(&s.InsecureSkipTLSVerify, "insecure-skip-tls-verify", false, "do not check the server's certificate: for tests only")
	f.StringVar(&s.User, "user", "", "`name`, or name:password, if the server has users")
	f.StringVar(&s.Password, "password", "", "`password`; ETCDCTL_PASSWORD is safer, since ps does not show it")
	f.DurationVar(&s.DialTimeout, "dial-timeout", dialTimeout, "maximum `time` to wait for a connection")
	ConnectionFlags.Add(f, serverFlagNames[1:]...)
}

// AddWithEndpoints is Add for a command that needs a running server. It sets Endpoints.
func (s *ServerFlags) AddWithEndpoints(f *pflag.FlagSet) {
	f.SortFlags = false
	f.StringSliceVar(&s.Endpoints, "endpoints", nil,
		"client `URLs` of the server (default: the installed service, or another keelson on this machine)")
	AddAlias(f, "from", "endpoints")
	ConnectionFlags.Add(f, "endpoints", "from")
	s.Add(f)
}

// FindEndpoints cleans up the endpoints that the user has named, or selects the nearest server.
func (s *ServerFlags) FindEndpoints(ctx context.Context, cmd *cobra.Command, usual string) error {
	if !cmd.Flags().Changed("endpoints") {
		nearest, err := NearestServer(ctx, s.Config, usual, PackagedServer(s.Host))
		if err != nil {
			return err
		}
		s.Endpoints = []string{nearest}
	}
	if len(s.Endpoints) == 0 {
		return config.Usagef("--endpoints is empty: name a server's client URL")
	}
	for i, endpoint := range s.Endpoints {
		if s.Endpoints[i] = ServerLocation(endpoint).Address; s.Endpoints[i] == "" {
			return config.Usagef("--endpoints has an empty URL")
		}
	}
	return nil
}

// serverFlagNames are the flags of ServerFlags.
var serverFlagNames = []string{"endpoints", "cacert", "cert", "key", "insecure-skip-tls-verify", "user", "password", "dial-timeout"}

// Changed reports whether any of the flags is on the command line.
func (s *ServerFlags) Changed(cmd *cobra.Command) bool {
	return slices.ContainsFunc(serverFlagNames, cmd.Flags().Changed)
}

// Complete fills unset flags from etcdctl's variables, and sets the Host.
func (s *ServerFlags) Complete(cmd *cobra.Command, environ []string) error {
	s.Host = HostOf(cmd.Context())
	f := cmd.Flags()
	// As in etcdctl, a name may contain a colon if it comes with a password. A variable does not override --user=name:password.
	whole := f.Changed("password") || !f.Changed("user") && LookupEnviron(environ, EtcdctlPrefix+"PASSWORD") != ""
	for _, name := range serverFlagNames {
		variable := EtcdctlPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		value := LookupEnviron(environ, variable)
		flag := f.Lookup(name)
		if value == "" || flag == nil || flag.Hidden || flag.Changed || GroupOf(flag) != ConnectionFlags { // a source has its own rules
			continue
		}
		if err := f.Set(name, value); err != nil {
			return config.Usagef("%s: %s", variable, err)
		}
	}
	if name, password, ok := strings.Cut(s.User, ":"); ok && !whole {
		s.User, s.Password = name, password
	}
	return nil
}
