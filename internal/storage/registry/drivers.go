// Package registry has the list of datastores.
//
// # Adding a datastore
//
// A datastore is a package below internal/storage/registry. Package memory is the smallest example. A
// production SQL driver takes 2,500 to 3,000 lines.
//
//  1. Implement eventlog.Log, and call logtest.Run in its test. internal/eventlog/memlog is the
//     reference.
//  2. Implement the interfaces of internal/storage/driver. Embed driver.Sole if only one server
//     uses the log, and driver.Remote if the data is not on a local disk. Snapshots use
//     eventlog.Scan, restores use datalog.Target and datalog.Import, and the history uses
//     archive.Blobs.
//  3. If servers share the database, build on internal/storage/sqllog. Implement driver.SharedLog
//     and lease.Notes, and run the suite in internal/testaid/sharedtest.
//  4. Add the driver to [All], test/harness/datastore.go and bench/internal/systems. Add a
//     target like on-mysql to test/Makefile, and call it from .ci/steps.
//  5. Add the driver's metric prefix in packaging/monitoring. Write its page, register the
//     page in test/docs/flags_test.go, and name the datastore in internal/cli/root/help.go.
package registry

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/pkg/drivers/memory"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// All has every datastore. A new one gets its line here.
var All = []driver.Driver{
	datadir.Driver{},
	postgres.Driver{},
	mysql.Driver{},
	memory.Driver{},
}

// Find returns the driver of a URL, or of a scheme alone; nil if there is none.
func Find(text string) driver.Driver {
	scheme, _, _ := strings.Cut(text, "://")
	for _, d := range All {
		if slices.Contains(d.Schemes(), strings.ToLower(scheme)) {
			return d
		}
	}
	return nil
}

// IsURL reports whether text is meant to be a datastore's URL.
func IsURL(text string) bool {
	return strings.Contains(text, "://") && Find(text) != nil
}

// Schemes returns the usual scheme of each datastore.
func Schemes() (names []string) {
	for _, d := range All {
		names = append(names, d.Schemes()[0])
	}
	return names
}

// HasSecret reports whether text is a datastore's URL with a password or another
// secret in it.
func HasSecret(text string) bool {
	d := Find(text)
	return d != nil && d.HasSecret(text)
}

// Directory returns the place of a data directory on this machine.
func Directory(dir string) driver.Location { return datadir.Place(dir) }

// IsNode reports whether dir is the data directory of a cluster node. It returns false if
// that cannot be read: opening the data reports the cause.
func IsNode(dir string) bool {
	_, node, err := raftlog.Identify(dir)
	return err == nil && node
}

// StartsAsNode reports whether a server with cfg and its data in dir is, or becomes, a cluster node.
// Opening the data reports settings that cannot work.
func StartsAsNode(dir string, cfg *driver.Config) bool {
	node, _ := cluster.Is(dir, cfg)
	return node
}

// Members returns the members that the stopped node in dir last knew, or nil if that cannot be read.
func Members(dir string) []clusterspec.Member {
	in, err := raftlog.Inspect(dir)
	if err != nil || dir == "" {
		return nil
	}
	return in.LastPeers
}

// OfFile returns the data that the SQLite database at path belongs to, or is a copy of.
// It returns nil if the database is not keelson's.
func OfFile(path string) driver.Offline { return datadir.OfFile(path) }

// IsDataDirFile reports whether path is the database of a data directory, and not a copy.
func IsDataDirFile(path string) bool {
	_, ok := datadir.OfFile(path).(datadir.Place)
	return ok
}

// CheckBeside refuses dir, keelson's default directory, if it has no data but beside,
// etcd's default directory, has.
func CheckBeside(dir, beside string) error { return datadir.CheckBeside(dir, beside) }

// Place returns the place that --datastore names with a scheme or a URL. dataDir is the
// directory of the server.
func Place(text, dataDir string) (driver.Location, error) {
	if d := Find(text); d != nil {
		p, err := d.Place(text, dataDir)
		if errors.Is(err, driver.ErrNamesSetting) {
			return nil, err
		}
		if err != nil {
			return nil, fmt.Errorf("--datastore: %w", err)
		}
		if p.Directory() == "" { // the server does not use its data directory: clients would miss the data of an etcd there
			err = datadir.CheckEtcd("--data-dir", dataDir, ".")
		}
		return p, err
	}
	scheme, _, isURL := strings.Cut(text, "://")
	if !isURL { // text may have a password
		return nil, errors.New("--datastore: write " + Usage())
	}
	if _, err := url.Parse(text); err != nil { // the error would repeat the text
		return nil, errors.New("--datastore is not a URL: write " + Usage())
	}
	return nil, fmt.Errorf("--datastore: there is no driver %q: use %s", scheme, Usage())
}

// Usage names all ways to write --datastore.
func Usage() string {
	ways := []string{All[0].Schemes()[0]} // in the data directory
	for _, d := range All {
		ways = append(ways, d.Usage())
	}
	last := len(ways) - 1
	return strings.Join(ways[:last], ", ") + " or " + ways[last]
}
