package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/drivers"
	"github.com/keelson-io/keelson/pkg/etcddir"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/etcdfile"
	"github.com/keelson-io/keelson/pkg/snapshot/kine"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// accessFlags say how to read places and how to reach servers.
type accessFlags struct {
	serverFlags
	aside         snapshot.Aside // where to copy data that cannot be read in place
	to            secondFlags
	both          bool // both places are servers
	noSnapshot    bool
	whileRunning  bool
	withoutAuth   bool
	skipHashCheck bool
}

// secondFlags are the flags for the second place.
type secondFlags struct{ cacert, cert, key, user, password string }

// etcdctlPrefix begins the names of etcdctl's variables, which are also read.
const etcdctlPrefix = "ETCDCTL_"

// complete reads the variables for flags that were not typed.
func (a *accessFlags) complete(f *pflag.FlagSet, environ []string) error {
	a.to.password = lookupEnviron(environ, config.EnvPrefix+"TO_PASSWORD")
	if name, password, ok := strings.Cut(a.to.user, ":"); ok {
		a.to.user, a.to.password = name, password
	}
	return a.serverFlags.complete(f, environ)
}

// addAccessFlags adds the flags to cmd. second also adds those for a second server.
func addAccessFlags(cmd *cobra.Command, second bool) *accessFlags {
	a := &accessFlags{}
	f := cmd.Flags()
	a.add(f)
	f.BoolVar(&a.noSnapshot, "no-snapshot", false, "read a server's keys in pages, at one revision and without history: for kine, proxies, and users without the right to a snapshot")
	f.BoolVar(&a.whileRunning, "while-running", false, "read kine's PostgreSQL or MySQL even if it seems to be in use; later writes will be missing")
	f.BoolVar(&a.withoutAuth, "without-auth", false, "leave out users and roles: everybody who reaches the data may do everything")
	f.BoolVar(&a.skipHashCheck, "skip-hash-check", false, "accept a file without a checksum at its end, such as a copy of etcd's db, and check its structure instead; if there is a checksum, it must be right")
	if second {
		a.addSecond(f)
	}
	return a
}

// addSecond adds the flags of a second server.
func (a *accessFlags) addSecond(f *pflag.FlagSet) {
	f.StringVar(&a.to.cacert, "to-cacert", "", "as --cacert, for the second place")
	f.StringVar(&a.to.cert, "to-cert", "", "as --cert, for the second place")
	f.StringVar(&a.to.key, "to-key", "", "as --key, for the second place")
	f.StringVar(&a.to.user, "to-user", "", "as --user, for the second of two servers, which never gets --user; its password is in KEELSON_TO_PASSWORD")
}

// reach returns the configuration for a client of the first or the second server.
func (a *accessFlags) reach(second bool) remote.Config {
	c := a.Config
	if to := a.to; second && (to.cacert != "" || to.cert != "" || to.key != "") {
		c.CACert, c.Cert, c.Key, c.FlagPrefix = to.cacert, to.cert, to.key, "to-"
	}
	if second && (a.both || a.to.user != "") {
		c.User, c.Password = a.to.user, a.to.password
	}
	return c
}

// open opens the place to read from.
func (a *accessFlags) open(ctx context.Context, cmd *cobra.Command, p place, second bool) (snapshot.Source, error) {
	src, err := a.openPlace(ctx, cmd, p, second)
	if err != nil && ctx.Err() != nil {
		err = errors.New("interrupted: nothing was changed")
	}
	if err != nil {
		return nil, err
	}
	return keptOf(src, a.withoutAuth), nil
}

func (a *accessFlags) openPlace(ctx context.Context, cmd *cobra.Command, p place, second bool) (snapshot.Source, error) {
	switch p.kind {
	case placeData:
		defer p.await(ctx).End()
		return p.data.Source(ctx, a.aside, quietLogger(cmd))
	case placeKine:
		defer p.await(ctx).End()
		return a.openKine(ctx, p)
	case placeServer:
		return a.openServer(ctx, cmd, p, second)
	case placeS3:
		return a.openS3(ctx, cmd, p)
	}
	src, err := openFile(ctx, cmd, p.at, a.skipHashCheck || strings.HasSuffix(p.at, etcddir.Database))
	if err != nil { // src is a nil of type *etcdfile.Reader
		return nil, err
	}
	return src, nil
}

func (a *accessFlags) openKine(ctx context.Context, p place) (snapshot.Source, error) {
	var (
		src *kine.Source
		err error
	)
	if strings.Contains(p.at, "://") {
		opt := kine.Options{WhileRunning: a.whileRunning, Aside: a.aside}
		if opt.TLS, err = a.TLS(); err != nil {
			return nil, err
		}
		src, err = kine.OpenURL(ctx, p.at, opt)
	} else {
		var path string
		if path, err = kine.FindFile(p.at); err == nil {
			src, err = kine.OpenFile(ctx, path, a.aside)
		}
	}
	switch {
	case errors.Is(err, kine.ErrURL):
		return nil, config.Usagef("%s", err)
	case err != nil: // src is a nil of type *kine.Source
		return nil, err
	}
	return src, nil
}

// s3Options returns the options of the storage that the AWS variables describe. A server
// without TLS needs no AWS_CA_BUNDLE, which may be set for others.
func s3Options() backup.S3Options {
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	if strings.HasPrefix(endpoint, "http://") {
		return backup.S3Options{}
	}
	return backup.S3Options{CAFile: os.Getenv("AWS_CA_BUNDLE")}
}

// openS3 copies a snapshot from S3 to a temporary file.
func (a *accessFlags) openS3(ctx context.Context, cmd *cobra.Command, p place) (snapshot.Source, error) {
	bar := startBytes(cmd.ErrOrStderr(), "reading "+p.String())
	bar.wait.End()
	bar.wait = p.await(ctx)
	defer bar.end()
	var file *os.File
	err := backup.Fetch(ctx, p.at, s3Options(), func(size int64) (io.Writer, error) {
		var err error
		file, err = a.aside.File(size)
		return file, err
	}, bar.of)
	if err != nil {
		if file != nil {
			err = errors.Join(err, file.Close())
		}
		if errors.Is(err, backup.ErrUsage) {
			return nil, config.Usagef("%s", err)
		}
		return nil, err
	}
	bar.end()
	src, err := verifyFile(ctx, cmd, p.String(), file)
	if err != nil { // src is a nil of type *etcdfile.Reader
		return nil, fmt.Errorf("%s: %w", p, err)
	}
	return src, nil
}

// openServer reads a server through a snapshot, which has everything, or in pages.
func (a *accessFlags) openServer(ctx context.Context, cmd *cobra.Command, p place, second bool) (src snapshot.Source, err error) {
	client, err := a.dial(ctx, p, second)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	if a.noSnapshot && !a.withoutAuth {
		switch is, err := remote.Protected(ctx, client); {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", p, err)
		case is:
			return nil, fmt.Errorf("%s has users and roles, which only a snapshot contains: remove --no-snapshot, or add --without-auth to leave them out", p)
		}
	}
	bar := startBytes(cmd.ErrOrStderr(), "reading "+p.String())
	bar.wait.End() // the client reports its waits
	defer bar.end()
	if a.noSnapshot {
		return remote.Open(ctx, client, a.aside, bar.report)
	}
	src, err = remote.OpenSnapshot(ctx, client, a.aside, func(file *os.File) (*etcdfile.Reader, error) {
		bar.end()
		return verifyFile(ctx, cmd, p.String(), file)
	}, bar.of)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; for a server without snapshots, such as kine or a proxy, use --no-snapshot, which leaves out the history", p, err)
	}
	return src, nil
}

// read reads all data of a place.
func (a *accessFlags) read(ctx context.Context, cmd *cobra.Command, p place, second bool) (c *contents, err error) {
	src, err := a.open(ctx, cmd, p, second)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	bar := startProgress(cmd.ErrOrStderr(), "reading "+p.String(), src.State().Records)
	defer bar.end()
	return readContents(ctx, src, bar.report)
}

// betweenFlags say where data comes from and where it goes.
type betweenFlags struct {
	from, to      string
	dryRun, force bool
}

func addBetweenFlags(cmd *cobra.Command, force string) *betweenFlags {
	b := &betweenFlags{}
	cmd.Flags().StringVar(&b.from, "from", "", "the `place` to read from, or KEELSON_FROM")
	cmd.Flags().StringVar(&b.to, "to", "", "the `place` to write to, or KEELSON_TO")
	cmd.Flags().BoolVar(&b.dryRun, "dry-run", false, "read and check everything, print how much it is, and write nothing; if --to is given, it is checked, too, and the exit code is 1 if it would be refused")
	cmd.Flags().BoolVar(&b.force, "force", false, force)
	return b
}

// places returns both places. In a dry run the second may be missing.
func (b *betweenFlags) places(cmd *cobra.Command, environ []string) (from, to place, err error) {
	from, err = readPlace(cmd, "from", b.from, environ)
	if named := b.to != "" || lookupEnviron(environ, config.EnvPrefix+"TO") != ""; err == nil && (named || !b.dryRun) {
		to, err = readPlace(cmd, "to", b.to, environ)
	}
	if err == nil {
		warnOfNodeData(cmd, from)
	}
	return from, to, err
}

// readPlace returns the place that a flag or its variable names.
func readPlace(cmd *cobra.Command, flag, text string, environ []string) (place, error) {
	variable := config.EnvPrefix + strings.ToUpper(flag)
	switch {
	case text != "":
		warnOfPassword(cmd, text, variable)
	case lookupEnviron(environ, variable) != "":
		text = lookupEnviron(environ, variable)
	default:
		return place{}, config.Usagef("--%s is missing: name a place; %s --help lists the possible ones", flag, cmd.CommandPath())
	}
	return parsePlace(text)
}

// warnOfPassword warns of a password on the command line, which others can see.
func warnOfPassword(cmd *cobra.Command, text, instead string) {
	endpoint := strings.TrimPrefix(text, kinePrefix)
	_, rest, _ := strings.Cut(endpoint, "://")
	userinfo, _, ok := strings.Cut(rest, "@")
	if ok && strings.Contains(userinfo, ":") || drivers.HasSecret(endpoint) {
		warn(cmd, "every user of this machine can see the password in the process list (ps): remove it, and use %s, PGPASSFILE or MYSQL_PWD", instead)
	}
}

func lookupEnviron(environ []string, name string) string {
	for _, pair := range environ {
		if value, ok := strings.CutPrefix(pair, name+"="); ok {
			return value
		}
	}
	return ""
}
