package takeover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// MaxRequestBytes keeps every object that kine has accepted writable. It is kine's limit, and
// the most that kube-apiserver's client sends.
const MaxRequestBytes = 2 << 20

// StandIn is the datastore until Take names the real one, and is never opened. Unlike
// memory, it passes the check for a retained history.
const StandIn = "mysql://kine@endpoint.invalid/kine"

// Options are kine's flags for the connection to a database server.
type Options struct {
	CAFile, CertFile, KeyFile string
	SkipVerify                bool // as in kine, only for MySQL and with one of the files
	MaxConnections            int  // 0 is the default
}

func (o Options) hasTLS() bool { return o.CAFile+o.CertFile+o.KeyFile != "" }

// parse reads an endpoint literally, as kine does before 0.17.10.
func parse(endpoint string, opt Options) (Endpoint, error) {
	scheme, rest, ok := strings.Cut(cmp.Or(endpoint, "sqlite://"), "://")
	if !ok {
		scheme = ""
	}
	switch scheme {
	case "sqlite":
		return parseFile(rest)
	case "postgres", "postgresql":
		return parsePostgres(rest, opt)
	case "mysql":
		return parseMySQL(rest, opt)
	case "memory":
		return memory{}, nil
	case "litestream":
		return nil, errors.New("litestream would replicate a file that keelson does not write: use sqlite://, and set KEELSON_CONTINUOUS_BACKUP")
	case "nats", "jetstream", "t4":
		return nil, fmt.Errorf("keelson has no %s driver: copy the keys from the running kine with keelson import --no-snapshot", scheme)
	case "http", "https", "unix", "unixs":
		return nil, errors.New("this is the address of an etcd, for which kine serves nothing either: give it to kube-apiserver")
	}
	return nil, errors.New("write sqlite://FILE, postgres://user@host/database or mysql://user@tcp(host:port)/database")
}

// parseFile reads a file name, or one of SQLite's file: URIs. The parameters do not apply to
// keelson's connections, but mode and those that change kine's locks restrict the takeover.
func parseFile(text string) (Endpoint, error) {
	path, params, _ := strings.Cut(cmp.Or(text, "db/state.db"), "?")
	var mode string
	if strings.HasPrefix(path, "file:") {
		var err error
		if path, err = sqlitefile.PathOf(path); err != nil {
			return nil, err
		}
		for param := range strings.SplitSeq(params, "&") {
			if value, ok := strings.CutPrefix(param, "mode="); ok {
				mode = value
			}
		}
	}
	if path == ":memory:" || mode == "memory" {
		return memory{}, nil
	}
	absolute, err := filepath.Abs(path)
	if err != nil || path == "" || strings.HasSuffix(path, "/") || strings.Contains(absolute, "?") {
		return nil, errors.Join(errors.New("name a file, without ? in its path, such as sqlite:///data/state.db"), err)
	}
	target := followLinks(absolute)  // the data belongs on the file's volume
	if !exists(target + dirSuffix) { // an older keelson has ignored links before .., and may have data there
		target = followLinks(cmp.Or(resolveParents(path), absolute))
	}
	return &file{path: target, mode: mode, foreignLocks: foreignLocks(params)}, nil
}

// foreignLocks returns the parameter, if any, that keeps kine from taking SQLite's usual file locks.
func foreignLocks(params string) string {
	for param := range strings.SplitSeq(params, "&") {
		switch name, value, _ := strings.Cut(param, "="); {
		case name == "vfs" && !slices.Contains([]string{"", "unix", "unix-excl"}, value),
			name == "nolock" && !slices.Contains([]string{"", "0", "no", "false", "off"}, strings.ToLower(value)):
			return param
		}
	}
	return ""
}

// resolveParents returns an absolute path without "..", or "" if path has none that can be resolved.
// filepath.Abs removes them as text, which names another file if a link precedes them.
func resolveParents(path string) string {
	if dir, err := os.Getwd(); err == nil && !filepath.IsAbs(path) {
		path = dir + "/" + path
	}
	i := strings.LastIndex(path, "/../")
	if i < 0 {
		return ""
	}
	dir, err := filepath.EvalSymlinks(path[:i] + "/..")
	if err != nil {
		return ""
	}
	return filepath.Join(dir, path[i+len("/../"):])
}

// followLinks resolves symbolic links. Like SQLite, it follows one whose target does not exist yet.
func followLinks(path string) string {
	const maxLinks = 40 // as in Linux, which then reports the loop
	for range maxLinks {
		if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
			path = filepath.Join(dir, filepath.Base(path))
		}
		if target, err := filepath.EvalSymlinks(path); err == nil {
			return target
		}
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Dir(path) + "/" + target
		}
		path = cmp.Or(resolveParents(target), filepath.Clean(target))
	}
	return path
}

// memory is an Endpoint without stored data.
type memory struct{}

func (memory) Take(context.Context, *logrus.Entry, Restore) (string, string, error) {
	return "memory", "", nil
}
func (memory) Confirm(context.Context) error { return nil }
func (memory) Close() error                  { return nil }

func (memory) HandBack(context.Context, *logrus.Entry, Export) (string, error) {
	return "", refusef("a datastore in memory cannot be written to")
}
