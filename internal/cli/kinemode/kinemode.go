// Package kinemode runs the server in kine's place: with kine's flags, variables and
// defaults, on the data that kine has left.
//
// Some names have other meanings in keelson and etcd: kine's --cert-file is for the database.
// So the mode follows from the program's name or a subcommand, never from the flags.
package kinemode

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/serve"
	"github.com/keelson-io/keelson/internal/migrate/takeover"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/listen"
	"github.com/keelson-io/keelson/pkg/version"
)

// Name is the name of the program, and of the subcommand.
const Name = "kine"

// Command returns the subcommand.
func Command(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:                Name + " [flags]",
		Short:              "Run as a replacement for kine, with its flags and data",
		Long:               help,
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := parse(args, environ)
			switch {
			case errors.Is(err, flag.ErrHelp):
				return cmd.Help()
			case err != nil:
				return err
			case s.version:
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "kine version keelson-%s (%s)\n", version.Version(), version.Commit())
				return err
			}
			return run(cmd.Context(), s, environ)
		},
	}
	cmd.Flags().AddGoFlagSet(new(settings).flags()) // for the help
	return cmd
}

func run(ctx context.Context, s *settings, environ []string) error {
	endpoint, c, err := s.translate(environ)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var watcher errgroup.Group
	err = serve.RunWith(ctx, c, serve.Hooks{
		Prepare: func(ctx context.Context, log *logrus.Entry) error {
			log.Logger.AddHook(kineFlags{})
			if len(s.idle) > 0 {
				log.WithField("settings", s.idle).Info("these kine settings have no effect in keelson")
			}
			if tls := c.Server.TLS; tls.CertFile != "" {
				files := listen.TLSFiles{CertFile: tls.CertFile, KeyFile: tls.KeyFile, TrustedCAFile: tls.TrustedCAFile, CRLFile: tls.CRLFile}
				if _, err := listen.LoadCertsPatiently(ctx, files, log); err != nil {
					return err
				}
			}
			return takeover.Retry(ctx, log, func() (err error) {
				if err := checkAddresses(ctx, c); err != nil {
					return err
				}
				c.Server.Datastore, c.Server.DataDir, err = endpoint.Take(withRestore(ctx, c, log), log)
				c.Server.LazySync = s.lazySync
				return err
			})
		},
		Started: func(ctx context.Context) error { // ctx ends with the server
			log := c.Server.Logger
			if err := takeover.Retry(ctx, log, func() error { return endpoint.Confirm(ctx) }); err != nil {
				return err
			}
			watcher.Go(func() error {
				if err := takeover.Watch(ctx, log, endpoint); err != nil {
					log.WithError(err).Error("keelson has to stop")
					stop()
					return &cli.LoggedError{Err: err}
				}
				return nil
			})
			return nil
		},
	})
	return errors.Join(err, watcher.Wait(), endpoint.Close())
}

// withRestore runs --restore-if-empty during the takeover, after which the datastore is never empty.
func withRestore(ctx context.Context, c *config.Config, log *logrus.Entry) context.Context {
	if !c.Server.Backup.RestoreIfEmpty {
		return ctx
	}
	return takeover.WithRestore(ctx, func(ctx context.Context, to driver.Location) (bool, error) {
		backups, err := service.New(service.Options{Config: c.Server.Backup, Name: c.Server.Name, DataDir: to.Directory(), Location: to, Log: log})
		if err != nil {
			return false, err
		}
		return backups.Restore(ctx, driver.Config{Logger: log}, false)
	})
}

// checkAddresses fails if an address is unavailable, as when the old kine still listens on it. The
// takeover cuts kine off, so it must not precede a start that is bound to fail.
func checkAddresses(ctx context.Context, c *config.Config) error {
	urls, err := listen.ParseURLs(slices.Concat(c.Server.ListenClientURLs, c.Server.ListenClientHTTPURLs, c.Server.ListenMetricsURLs))
	if err != nil {
		return err
	}
	opt := listen.SocketOptions{Mode: c.Server.SocketMode, Group: c.Server.SocketGroup, ReusePort: c.Server.SocketReusePort}
	var held []net.Listener // until the end, since the addresses may overlap
	defer func() {
		for _, l := range held {
			_ = l.Close()
		}
	}()
	for i, u := range urls {
		if u.Network() == "unix" {
			if err := checkSocket(ctx, u, opt); err != nil {
				return err
			}
		} else if !slices.ContainsFunc(urls[:i], u.SamePlace) { // http and https may share a port
			l, err := listen.Listen(ctx, u, opt)
			if err != nil {
				return err
			}
			held = append(held, l)
		}
	}
	return nil
}

// checkSocket does not create the socket itself: scripts take its appearance for readiness.
func checkSocket(ctx context.Context, u listen.URL, opt listen.SocketOptions) error {
	if path, err := filepath.Abs(u.Address); err == nil && len(path) > listen.MaxSocketPath {
		return fmt.Errorf("%w: %s is longer than the %d bytes of a unix socket's path: choose a shorter one", takeover.ErrRefused, path, listen.MaxSocketPath)
	}
	if strings.Trim(opt.Group, "0123456789") != "" {
		if _, err := user.LookupGroup(opt.Group); err != nil {
			return fmt.Errorf("%w: KEELSON_UNIX_SOCKET_GROUP: %w: use a group this machine knows, or its number", takeover.ErrRefused, err)
		}
	}
	if info, err := os.Lstat(u.Address); err == nil && info.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("%w: %s is not a socket: remove it or choose another path", takeover.ErrRefused, u.Address)
	}
	switch conn, err := new(net.Dialer).DialContext(ctx, "unix", u.Address); {
	case err == nil:
		return errors.Join(fmt.Errorf("%s: %w: stop the other process or choose another path", u, listen.ErrInUse), conn.Close())
	case !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("check %s: %w", u, err)
	}
	// Try another name in the nearest directory that exists. The start creates the missing ones.
	dir := filepath.Dir(u.Address)
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); err == nil {
			break
		}
	}
	probe := filepath.Join(dir, rand.Text())
	l, err := listen.Listen(ctx, listen.URL{Scheme: "unix", Address: probe[:min(len(probe), listen.MaxSocketPath)]}, opt)
	if err != nil {
		return fmt.Errorf("cannot create %s: %w", u, err)
	}
	return l.Close()
}
