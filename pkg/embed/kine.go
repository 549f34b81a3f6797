package embed

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/migrate/takeover"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// KineConfig names the data of a kine. The first start takes it over, and kine fails on it from then on;
// keelson export hands it back.
type KineConfig struct {
	Endpoint string // as in kine's endpoint.Config; empty is sqlite://db/state.db
	Database KineDatabase
}

// KineDatabase has kine's settings for the connection to PostgreSQL or MySQL.
type KineDatabase struct {
	CAFile, CertFile, KeyFile string
	SkipVerify                bool // as in kine, only for MySQL and with one of the files
	MaxConnections            int  // 0 is the default
}

// withKineDefaults sets the limits that kine's data and clients need.
func (c Config) withKineDefaults() Config {
	orDefault(&c.QuotaBackendBytes, -1)
	c.CompactEarly = true
	orDefault(&c.MaxRequestBytes, takeover.MaxRequestBytes)
	orDefault(&c.WatchProgressNotifyInterval, 5*time.Second)
	if len(c.ListenClientURLs) == 0 {
		c.ListenClientURLs = []string{"unix://./kine.sock"}
	}
	return c
}

// resolveKine checks what can be checked before the takeover has named the datastore.
func (c Config) resolveKine() (takeover.Endpoint, *settings, error) {
	kine, err := takeover.Parse(c.Kine.Endpoint, takeover.Options(c.Kine.Database))
	if err != nil {
		return nil, nil, fmt.Errorf("%w: kine's endpoint: %w", ErrConfig, err)
	}
	c.Datastore = takeover.StandIn
	set, err := c.withKineDefaults().resolve()
	return kine, set, err
}

// startOnKine is Start for kine's data.
func startOnKine(ctx context.Context, cfg Config) (*Server, error) {
	kine, set, err := cfg.resolveKine()
	if err != nil {
		return nil, err
	}
	set.logWarnings()
	cfg, log := cfg.withKineDefaults(), set.Logger
	if tls := cfg.TLS; tls.CertFile != "" {
		files := listen.TLSFiles{CertFile: tls.CertFile, KeyFile: tls.KeyFile, TrustedCAFile: tls.TrustedCAFile, CRLFile: tls.CRLFile}
		if _, err := listen.LoadCertsPatiently(ctx, files, log); err != nil {
			return nil, err
		}
	}
	startup.Wait(ctx, "taking over kine's data")
	var s *Server
	err = takeover.Retry(ctx, log, func() (err error) {
		if err := checkAddresses(ctx, &cfg); err != nil {
			return err
		}
		if cfg.Datastore, cfg.DataDir, err = kine.Take(ctx, log, set.kineRestore()); err != nil {
			return err
		}
		taken, err := cfg.resolve()
		if err != nil {
			return takeover.Permanent(err)
		}
		if s, err = launch(ctx, taken); errors.Is(err, driver.ErrUnavailable) {
			return err
		}
		return takeover.Permanent(err)
	})
	if err != nil {
		return nil, errors.Join(err, kine.Close())
	}
	if err := takeover.Retry(ctx, log, func() error { return kine.Confirm(ctx) }); err != nil {
		s.run.End(nil) // a failed start is no crash
		return nil, errors.Join(err, s.shutdown(), kine.Close())
	}
	s.untilShutdown(jobs.Fallible(jobs.KineWatch, func(ctx context.Context) error { return takeover.Watch(ctx, log, kine) }))
	s.release = kine.Close
	return s, nil
}

// kineRestore runs --restore-if-empty during the takeover, after which the datastore is never empty.
func (s *settings) kineRestore() takeover.Restore {
	if !s.Backup.RestoreIfEmpty {
		return nil
	}
	return func(ctx context.Context, to driver.Location) (bool, error) {
		backups, err := service.New(service.Options{
			Config: service.Config(s.Backup), Host: s.Host, Name: s.Name, DataDir: to.Directory(), Location: to, Log: s.Logger,
		})
		if err != nil {
			return false, err
		}
		var restored bool
		err = s.awaitBucket(ctx, func() (err error) {
			restored, err = backups.Restore(ctx, driver.Config{Host: s.Host, Logger: s.Logger}, false)
			return err
		})
		return restored, err
	}
}

// checkAddresses fails if an address is unavailable, as when the old kine still listens on it. The
// takeover cuts kine off, so it must not precede a start that is bound to fail.
func checkAddresses(ctx context.Context, c *Config) error {
	urls, err := listen.ParseURLs(slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs, c.ListenMetricsURLs))
	if err != nil {
		return err
	}
	opt := c.socketOptions()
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
func checkSocket(ctx context.Context, u endpoint.URL, opt listen.SocketOptions) error {
	path, _ := filepath.Abs(u.Address) // resolve has done the same
	if err := checkSocketPath(path); err != nil {
		return fmt.Errorf("%w: %w", takeover.ErrRefused, err)
	}
	if strings.Trim(opt.Group, "0123456789") != "" {
		if _, err := user.LookupGroup(opt.Group); err != nil {
			return fmt.Errorf("%w: KEELSON_UNIX_SOCKET_GROUP: %w: use a group this machine knows, or its number", takeover.ErrRefused, err)
		}
	}
	switch conn, err := opt.Host.OS().Dial(ctx, net.Dialer{}, "unix", u.Address); {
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
	l, err := listen.Listen(ctx, endpoint.URL{Scheme: "unix", Address: probe[:min(len(probe), listen.MaxSocketPath)]}, opt)
	if err != nil {
		return fmt.Errorf("cannot create %s: %w", u, err)
	}
	return l.Close()
}
