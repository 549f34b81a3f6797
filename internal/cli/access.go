package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/migrate/takeover"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// AccessFlags configure how to read locations and connect to servers.
type AccessFlags struct {
	ServerFlags
	TempDir       snapshot.Aside // where to copy data that cannot be read in place
	to            secondFlags
	typed         *remote.Config // Config before Complete added the variables
	TwoServers    bool           // both locations are servers
	noSnapshot    bool
	WhileRunning  bool
	WithoutAuth   bool
	SkipHashCheck bool
	Unpack        bool // read zipped and gzipped snapshots
	WithHistory   bool // stored data is read together with its retained history
}

// secondFlags are the credentials for the second server.
type secondFlags struct{ cacert, cert, key, user, password string }

// EtcdctlPrefix begins the names of etcdctl's variables, which are also read.
const EtcdctlPrefix = "ETCDCTL_"

// Complete fills unset flags from the environment.
func (a *AccessFlags) Complete(cmd *cobra.Command, environ []string) error {
	if a.typed != nil { // a command may open its sources again
		return nil
	}
	a.Host = HostOf(cmd.Context())
	a.typed = new(a.Config)
	a.to.password = LookupEnviron(environ, config.EnvPrefix+"TO_PASSWORD")
	if name, password, ok := strings.Cut(a.to.user, ":"); ok {
		a.to.user, a.to.password = name, password
	}
	return a.ServerFlags.Complete(cmd, environ)
}

// WithoutVariables returns the flags without the values of etcdctl's variables.
func (a *AccessFlags) WithoutVariables() *AccessFlags {
	b := *a
	if a.typed != nil {
		b.Config = *a.typed
	}
	return &b
}

// DefaultAccess returns the defaults, for a command that lacks these flags.
func DefaultAccess(h system.Host) *AccessFlags {
	a := &AccessFlags{}
	a.DialTimeout, a.Host = dialTimeout, h
	return a
}

// AddAccessFlags adds the flags to cmd. second also adds those for a second server.
func AddAccessFlags(cmd *cobra.Command, second bool) *AccessFlags {
	a := &AccessFlags{}
	f := cmd.Flags()
	a.Add(f)
	f.BoolVar(&a.noSnapshot, "no-snapshot", false, "read a server's keys in pages, at one revision and without history: for kine, proxies, and users who may not take snapshots")
	f.BoolVar(&a.WhileRunning, "while-running", false, "read kine's PostgreSQL or MySQL even if it seems to be in use; later writes will be missing")
	f.BoolVar(&a.WithoutAuth, "without-auth", false, "leave out users and roles: anyone who can reach the data has full access")
	f.BoolVar(&a.SkipHashCheck, "skip-hash-check", false, "accept a file without a trailing checksum, such as a copy of etcd's db, and check its structure instead; a checksum that is present must match")
	if second {
		a.AddSecond(f)
	}
	return a
}

// AddSecond adds the flags of a second server.
func (a *AccessFlags) AddSecond(f *pflag.FlagSet) {
	f.StringVar(&a.to.cacert, "to-cacert", "", "like --cacert, for the second location")
	f.StringVar(&a.to.cert, "to-cert", "", "like --cert, for the second location")
	f.StringVar(&a.to.key, "to-key", "", "like --key, for the second location")
	f.StringVar(&a.to.user, "to-user", "", "like --user, for the second of two servers, which never receives --user; set its password in KEELSON_TO_PASSWORD")
	ConnectionFlags.Add(f, "to-cacert", "to-cert", "to-key", "to-user")
}

// ClientConfig returns the configuration for a client of the first or the second server.
func (a *AccessFlags) ClientConfig(second bool) remote.Config {
	c := a.Config
	if to := a.to; second && (to.cacert != "" || to.cert != "" || to.key != "") {
		c.CACert, c.Cert, c.Key, c.FlagPrefix = to.cacert, to.cert, to.key, "to-"
	}
	if second && (a.TwoServers || a.to.user != "") {
		c.User, c.Password = a.to.user, a.to.password
	}
	return c
}

// Open opens a location for reading. second selects the credentials of the second server.
func (a *AccessFlags) Open(ctx context.Context, cmd Caller, p Location, second bool) (snapshot.Source, error) {
	src, err := a.openLocation(ctx, cmd, p, second)
	if err != nil && ctx.Err() != nil {
		err = errors.New("interrupted: nothing was changed")
	}
	if err != nil {
		return nil, err
	}
	return FilterAuth(src, a.WithoutAuth), nil
}

// openLocation may return a typed nil together with an error.
func (a *AccessFlags) openLocation(ctx context.Context, cmd Caller, p Location, second bool) (snapshot.Source, error) {
	switch p.Kind {
	case KindData:
		defer p.StartWait(ctx).End()
		opt := driver.SourceOptions{Aside: a.TempDir, Logger: QuietLogger(cmd)}
		if a.WithHistory {
			opt.History = p.Data.History()
		}
		return p.Data.Source(ctx, opt)
	case KindKine:
		defer p.StartWait(ctx).End()
		return a.openKine(ctx, p)
	case KindServer:
		return a.openServer(ctx, cmd, p, second)
	case KindS3:
		return a.OpenS3(ctx, cmd, p)
	}
	if dir, ok := takeover.MovedTo(p.Address); ok {
		return nil, fmt.Errorf("%s: keelson has taken over from kine here: name the directory %s instead", p.Address, dir)
	}
	if a.Unpack && IsCompressed(p.Address) {
		return a.openCompressed(ctx, cmd, p.Address)
	}
	return OpenFile(ctx, cmd, p.Address, a.SkipHashCheck || strings.HasSuffix(p.Address, etcddir.Database))
}

func (a *AccessFlags) openKine(ctx context.Context, p Location) (*kine.Source, error) {
	if !strings.Contains(p.Address, "://") {
		path, err := kine.FindFile(p.Address)
		if err != nil {
			return nil, err
		}
		return kine.OpenFile(ctx, path, a.TempDir)
	}
	tlsConfig, err := a.TLS()
	if err != nil {
		return nil, err
	}
	src, err := kine.OpenURL(ctx, p.Address, kine.Options{WhileRunning: a.WhileRunning, Aside: a.TempDir, TLS: tlsConfig})
	if errors.Is(err, kine.ErrURL) {
		return nil, config.Usagef("%s", err)
	}
	return src, err
}

// OpenS3 copies a snapshot from S3 to a temporary file.
func (a *AccessFlags) OpenS3(ctx context.Context, cmd Caller, p Location) (*etcdfile.Reader, error) {
	opt, err := S3Options(ctx, p.Address)
	if err != nil {
		return nil, err
	}
	bar := StartByteProgress(cmd.ErrOrStderr(), "reading "+p.String())
	bar.Wait.End()
	bar.Wait = p.StartWait(ctx)
	defer bar.End()
	var file *os.File
	err = scheduled.Fetch(ctx, p.Address, opt, func(size int64) (io.Writer, error) {
		var err error
		file, err = a.TempDir.File(size)
		return paced.NewWriter(file), err
	}, bar.Update)
	if err != nil {
		if file != nil {
			err = errors.Join(err, file.Close())
		}
		if errors.Is(err, objstore.ErrUsage) {
			return nil, config.Usagef("%s", err)
		}
		return nil, err
	}
	bar.End()
	src, err := a.unpackAndVerify(ctx, cmd, p.String(), file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p, err)
	}
	return src, nil
}

// openServer reads a server through a snapshot, which has everything, or in pages.
func (a *AccessFlags) openServer(ctx context.Context, cmd Caller, p Location, second bool) (src snapshot.Source, err error) {
	client, err := a.Dial(ctx, p, second)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	if a.noSnapshot && !a.WithoutAuth {
		switch is, err := remote.Protected(ctx, client); {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", p, err)
		case is:
			return nil, fmt.Errorf("%s has users and roles, which only a snapshot contains: remove --no-snapshot, or add --without-auth to leave them out", p)
		}
	}
	bar := StartByteProgress(cmd.ErrOrStderr(), "reading "+p.String())
	bar.Wait.End() // the client reports its waits
	defer bar.End()
	if a.noSnapshot {
		return remote.Open(ctx, client, a.TempDir, bar.Report)
	}
	src, err = remote.OpenSnapshot(ctx, client, a.TempDir, func(file *os.File) (*etcdfile.Reader, error) {
		bar.End()
		return verifyFile(ctx, cmd, p.String(), file)
	}, bar.Update)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; for a server without snapshots, such as kine or a proxy, use --no-snapshot, which leaves out the history", p, err)
	}
	return src, nil
}

// WarnIfPassword warns if text contains a password, which other users can see with ps.
func WarnIfPassword(cmd *cobra.Command, text, instead string) {
	endpoint := strings.TrimPrefix(text, KinePrefix)
	_, rest, _ := strings.Cut(endpoint, "://")
	userinfo, _, ok := strings.Cut(rest, "@")
	if ok && strings.Contains(userinfo, ":") || registry.HasSecret(endpoint) {
		Warnf(cmd, "every user of this machine can see the password in the process list (ps): remove it, and use %s, PGPASSFILE or MYSQL_PWD", instead)
	}
}

// LookupEnviron returns the value of a variable in environ, or "".
func LookupEnviron(environ []string, name string) string {
	for _, pair := range environ {
		if value, ok := strings.CutPrefix(pair, name+"="); ok {
			return value
		}
	}
	return ""
}
