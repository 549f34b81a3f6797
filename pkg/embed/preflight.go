package embed

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
)

// Directories returns those in which a server with the valid configuration c creates files. The error names what would stop its start
// there, whoever it runs as. Directories changes nothing, and may change in any release.
func (c Config) Directories() ([]service.Directory, error) {
	s, err := c.resolveAny()
	if err != nil {
		return nil, err
	}
	all, err := s.backups.Directories()
	need := func(flag, dir string) {
		if dir != "" && !slices.ContainsFunc(all, func(d service.Directory) bool { return d.Path == dir && d.Needed }) {
			all = append(all, service.Directory{Flag: flag, Path: dir, Needed: true})
		}
	}
	need("--data-dir", s.place.Directory())
	need("--wal-dir", s.Cluster.WALDir)
	for flag, urls := range map[string][]endpoint.URL{
		"--listen-client-urls": s.client, "--listen-client-http-urls": s.http, "--listen-metrics-urls": s.metrics,
	} {
		for _, u := range urls {
			if u.Network() == "unix" {
				need(flag, filepath.Dir(u.Address))
				err = errors.Join(err, checkSocketPath(u.Address))
			}
		}
	}
	return all, err
}

func checkSocketPath(path string) error {
	if len(path) > listen.MaxSocketPath {
		return fmt.Errorf("%s is longer than the %d bytes of a unix socket's path: choose a shorter one", path, listen.MaxSocketPath)
	}
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("%s is not a socket: remove it or choose another path", path)
	}
	return nil
}
