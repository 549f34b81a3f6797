package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// Kind is the kind of data at a location.
type Kind int

// The kinds of locations.
const (
	KindNone   Kind = iota
	KindData        // keelson's data, in any datastore
	KindServer      // a server: keelson or etcd
	KindFile        // a file: a snapshot, or etcd's db
	KindS3          // a snapshot in S3-compatible storage
	KindKine        // kine's table: a file, a directory or a URL
)

// Location is where a command reads or writes data. The help calls it a place.
type Location struct {
	Kind    Kind
	Address string         // URL or path; empty for KindData
	Data    driver.Offline // nil except for KindData
}

// DataLocation returns the location of keelson's own data.
func DataLocation(data driver.Offline) Location { return Location{Kind: KindData, Data: data} }

// urlLogin matches the start of a URL up to the end of its user and password, also in a list of URLs.
var urlLogin = regexp.MustCompile(`(https?://)(?:/?[^/])*@`)

// ServerLocation returns the location of a server. It drops any user and password in the
// address: the client does not use them, and messages would repeat them.
func ServerLocation(address string) Location {
	if address = strings.TrimSpace(address); strings.HasPrefix(address, "/") {
		address = "unix://" + address
	}
	return Location{Kind: KindServer, Address: urlLogin.ReplaceAllString(address, "$1")}
}

// ParseLocation parses a location from the command line:
//
//	sqlite:///directory, postgres://…     keelson's data, in any datastore
//	http://host:port, https://, unix://   a server
//	s3://bucket/prefix/name               a snapshot in S3-compatible storage
//	kine:…, mysql://user@tcp(host)/…      kine's data: its endpoint, or a path
//	a directory                           the data of keelson, etcd or k3s
//	anything else                         a file: a snapshot, etcd's db, or SQLite's
func ParseLocation(text string) (Location, error) {
	if endpoint, ok := strings.CutPrefix(text, KinePrefix); ok {
		if !strings.Contains(endpoint, "://") && BrokenURL.MatchString(endpoint) {
			return Location{}, config.Usagef("kine: must be followed by a URL or a path, such as kine:postgres://user@host/database")
		}
		return Location{Kind: KindKine, Address: endpoint}, nil
	}
	if kineMySQL.MatchString(text) {
		return Location{Kind: KindKine, Address: text}, nil
	}
	if registry.IsURL(text) {
		return datastoreLocation(text)
	}
	scheme, rest, isURL := strings.Cut(text, "://")
	if !isURL {
		return diskLocation(text)
	}
	switch scheme {
	case "http", "https", "unix", "unixs":
		return ServerLocation(text), nil
	case "s3":
		return Location{Kind: KindS3, Address: text}, nil
	case "file":
		return diskLocation(rest)
	}
	return Location{}, config.Usagef("%s://… is an unknown type of place: name a file or a directory, or use %s, kine:postgres, kine:mysql, http, https, unix, unixs or s3",
		scheme, strings.Join(registry.Schemes(), ", "))
}

// hostAndPort matches the addresses without a scheme that etcdctl accepts.
var hostAndPort = regexp.MustCompile(`^[^/@]+:\d+$`)

// ParseSource is ParseLocation for data that must exist. It also takes host:port and a socket's path for a server.
func ParseSource(text string) (Location, error) {
	switch info, err := os.Stat(text); {
	case err == nil && info.Mode()&fs.ModeSocket != 0:
		return ServerLocation(Absolute(text)), nil
	case errors.Is(err, fs.ErrNotExist) && hostAndPort.MatchString(text):
		return ServerLocation(text), nil
	}
	return ParseLocation(text)
}

// datastoreLocation returns the location for a datastore's URL or bare scheme.
func datastoreLocation(text string) (Location, error) {
	data, err := registry.Find(text).Place(text, "")
	if err != nil {
		return Location{}, config.Usagef("%s", err)
	}
	if kine.IsFile(data.Directory()) { // kine's endpoint has this form
		return Location{}, config.Usagef("%s is a file, but sqlite:// takes a directory: name the file without sqlite://", data.Directory())
	}
	return DataLocation(data), nil
}

// kineMySQL matches a URL of MySQL that only kine accepts: as in Go's driver, it names
// the network and may leave out the host. keelson's form is mysql://user@host/database.
var kineMySQL = regexp.MustCompile(`^mysql://(.*@(tcp|unix)\b|(tcp|unix)\(|([^/@]*@)?/[^?]*$)`)

// KinePrefix marks a kine URL or path that would otherwise be taken for keelson's data.
const KinePrefix = "kine:"

// BrokenURL matches a URL whose scheme is missing or misspelt, and libpq's keywords. It may contain a password,
// which the error about a missing file would repeat.
var BrokenURL = regexp.MustCompile(`^[^./].*:.*@|(^|\s)password\s*=`)

func diskLocation(path string) (Location, error) {
	if path == "" {
		return Location{}, config.Usagef("the location is empty")
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) && BrokenURL.MatchString(path) {
		return Location{}, config.Usagef("the file does not exist: write postgres://user@host/database for a database, or ./name for a new file")
	}
	if err != nil || !info.IsDir() {
		if errors.Is(err, fs.ErrNotExist) && strings.HasSuffix(path, string(filepath.Separator)) {
			return DataLocation(registry.Directory(path)), nil
		}
		if err == nil && !info.Mode().IsRegular() { // opening it could wait forever
			return Location{}, config.Usagef("%s is neither a file nor a directory", path)
		}
		if !kine.IsFile(path) { // SQLite's
			return Location{Kind: KindFile, Address: path}, nil
		}
		if data := registry.OfFile(path); data != nil {
			return DataLocation(data), nil
		}
		return Location{Kind: KindKine, Address: path}, nil
	}
	if file := filepath.Join(path, etcddir.Database); etcddir.Is(path) {
		return Location{Kind: KindFile, Address: file}, nil
	}
	if file, err := kine.FindFile(path); err == nil {
		if embedded := filepath.Join(filepath.Dir(file), "etcd"); etcddir.Is(embedded) {
			return Location{}, config.Usagef("%s has data of both etcd and kine, and k3s would use etcd: name %s or %s", path, embedded, file)
		}
		return Location{Kind: KindKine, Address: file}, nil
	}
	return DataLocation(registry.Directory(path)), nil
}

// String returns the location without its password.
func (p Location) String() string {
	switch p.Kind {
	case KindData:
		return p.Data.String()
	case KindKine:
		return kine.Redact(p.Address)
	}
	return p.Address
}

// StartWait reports a long wait for p. It is not for servers, whose clients report their own.
func (p Location) StartWait(ctx context.Context) *waiting.Wait {
	why := "the database is slow or does not answer, or another session holds a lock"
	switch {
	case p.Kind == KindS3:
		why = "the S3 endpoint is slow or does not answer"
	case p.Directory() != "" || p.Kind == KindKine && !strings.Contains(p.Address, "://"):
		why = "the data is large, its disk is slow, or another process holds a lock"
	}
	return waiting.For(ctx, p.String()+": "+why)
}

// CheckSink returns the error with which p would refuse sink, if any.
func (p Location) CheckSink(ctx context.Context, sink *datalog.Sink) error {
	defer p.StartWait(ctx).End()
	return p.Explain(sink.Check(ctx))
}

// Directory returns the directory of a location on disk, or "".
func (p Location) Directory() string {
	switch p.Kind {
	case KindData:
		return p.Data.Directory()
	case KindFile:
		return filepath.Dir(p.Address)
	}
	return ""
}

// TempDir returns where to put temporary data bound for p: next to p, which needs the space
// anyway.
func (p Location) TempDir() snapshot.Aside { return snapshot.Aside{Beside: p.Directory()} }

// RowBytes is roughly what a record needs in addition to its key and value.
const RowBytes = 64

// CheckSpace returns an error if there is not enough space at p.
func (p Location) CheckSpace(s mvcc.State) error {
	if p.Directory() == "" {
		return nil
	}
	needed := s.Bytes + RowBytes*s.Records
	if left, err := os.Lstat(filepath.Join(p.Directory(), layout.Database+".new")); err == nil && p.Kind == KindData {
		needed -= left.Size() // of a killed import, which the next one removes first
	}
	err := durable.CheckRoom(p.Directory(), needed, 0)
	if err != nil && p.Kind == KindData {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	return err
}

// Target returns the target that writes keelson's data at p.
func (p Location) Target(cfg *driver.Config, replace bool) (datalog.Target, error) {
	if p.Kind != KindData {
		return nil, config.Usagef("%s is not a place for keelson's data: name a data directory or a datastore's URL, such as postgres://…", p)
	}
	t, err := p.Data.Target(cfg, replace)
	if err != nil {
		return nil, config.Usagef("%s", err)
	}
	return t, nil
}

// Explain turns an error from a copy to p into a message for the user. A sink changes nothing
// until it finishes.
func (p Location) Explain(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, datalog.ErrExists):
		damaged, source := "", "--offline, with its URL in KEELSON_DATASTORE" // without a flag, save reads whichever server it finds
		if p.Directory() != "" {
			damaged = "copy the directory if its data is damaged, or else "
			source = "--datastore=sqlite --data-dir=" + shellquote.Word(p.Directory())
		}
		return fmt.Errorf("%s has data already: nothing was changed; --force replaces it permanently, "+
			"so %ssave it first with keelson snapshot save FILE %s", p, damaged, source)
	case errors.Is(err, datalog.ErrInUse):
		return fmt.Errorf("%s: nothing was changed: %w", p, err)
	case errors.Is(err, snapshot.ErrInvalid), errors.Is(err, eventlog.ErrUnknown):
		return err
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("interrupted: nothing was changed at %s", p)
	}
	return fmt.Errorf("%s: %w", p, durable.Explain(err, p.Directory()))
}
