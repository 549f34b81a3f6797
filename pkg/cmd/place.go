package cmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/waiting"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/datastore"
	"github.com/keelson-io/keelson/pkg/drivers"
	"github.com/keelson-io/keelson/pkg/durable"
	"github.com/keelson-io/keelson/pkg/embed"
	"github.com/keelson-io/keelson/pkg/etcddir"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/datalog"
	"github.com/keelson-io/keelson/pkg/snapshot/kine"
)

// placeKind is the kind of data at a place.
type placeKind int

const (
	placeNone   placeKind = iota
	placeData             // keelson's data, in any datastore
	placeServer           // a server: keelson or etcd
	placeFile             // a file: a snapshot, or etcd's db
	placeS3               // a snapshot in S3-compatible storage
	placeKine             // kine's table: a file, a directory or a URL
)

// place is where data is read or written.
type place struct {
	kind placeKind
	at   string            // URL or path; empty for placeData
	data datastore.Offline // nil except for placeData
}

func placeOf(data datastore.Offline) place { return place{kind: placeData, data: data} }

// parsePlace parses a place as given on the command line:
//
//	sqlite:///directory, postgres://…     keelson's data, in any datastore
//	http://host:port, https://, unix://   a server
//	s3://bucket/prefix/name               a snapshot in S3-compatible storage
//	kine:…, mysql://user@tcp(host)/…      kine's data: its endpoint, or a path
//	a directory                           the data of keelson, etcd or k3s
//	anything else                         a file: a snapshot, etcd's db, or SQLite's
func parsePlace(text string) (place, error) {
	if endpoint, ok := strings.CutPrefix(text, kinePrefix); ok {
		if !strings.Contains(endpoint, "://") && brokenURL.MatchString(endpoint) {
			return place{}, config.Usagef("kine: must be followed by a URL or a path, such as kine:postgres://user@host/database")
		}
		return place{kind: placeKine, at: endpoint}, nil
	}
	if kineMySQL.MatchString(text) {
		return place{kind: placeKine, at: text}, nil
	}
	if drivers.IsURL(text) {
		return placeInDatastore(text)
	}
	scheme, rest, isURL := strings.Cut(text, "://")
	if !isURL {
		return placeOnDisk(text)
	}
	switch scheme {
	case "http", "https", "unix", "unixs":
		return place{kind: placeServer, at: text}, nil
	case "s3":
		return place{kind: placeS3, at: text}, nil
	case "file":
		return placeOnDisk(rest)
	}
	return place{}, config.Usagef("%s://… is an unknown type of place: name a file or a directory, or use %s, kine:postgres, kine:mysql, http, https, unix, unixs or s3",
		scheme, strings.Join(drivers.Schemes(), ", "))
}

// placeInDatastore returns the place for a datastore's URL, or for its scheme alone.
func placeInDatastore(text string) (place, error) {
	data, err := drivers.Find(text).Place(text, "")
	if err != nil {
		return place{}, config.Usagef("%s", err)
	}
	return placeOf(data), nil
}

// kineMySQL matches a URL of MySQL that only kine accepts: as in Go's driver, it names
// the network and may leave out the host. keelson's form is mysql://user@host/database.
var kineMySQL = regexp.MustCompile(`^mysql://(.*@(tcp|unix)\b|(tcp|unix)\(|([^/@]*@)?/[^?]*$)`)

// kinePrefix marks a place of kine that would otherwise be taken for keelson's.
const kinePrefix = "kine:"

// brokenURL matches a URL whose scheme is missing or misspelt. It may contain a password,
// which the error about a missing file would repeat.
var brokenURL = regexp.MustCompile(`^[^./].*:.*@`)

func placeOnDisk(path string) (place, error) {
	if path == "" {
		return place{}, config.Usagef("the name of a place is empty")
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) && brokenURL.MatchString(path) {
		return place{}, config.Usagef("the file does not exist: write postgres://user@host/database for a database, or ./name for a new file")
	}
	if err != nil || !info.IsDir() {
		if errors.Is(err, fs.ErrNotExist) && strings.HasSuffix(path, string(filepath.Separator)) {
			return placeOf(drivers.Directory(path)), nil
		}
		if err == nil && !info.Mode().IsRegular() { // opening it could wait forever
			return place{}, config.Usagef("%s is neither a file nor a directory", path)
		}
		if !kine.IsFile(path) { // SQLite's
			return place{kind: placeFile, at: path}, nil
		}
		if data := drivers.OfFile(path); data != nil {
			return placeOf(data), nil
		}
		return place{kind: placeKine, at: path}, nil
	}
	if file := filepath.Join(path, etcddir.Database); etcddir.Is(path) {
		return place{kind: placeFile, at: file}, nil
	}
	if file, err := kine.FindFile(path); err == nil {
		return place{kind: placeKine, at: file}, nil
	}
	return placeOf(drivers.Directory(path)), nil
}

// String returns the place without a password.
func (p place) String() string {
	switch p.kind {
	case placeData:
		return p.data.String()
	case placeKine:
		return kine.Redact(p.at)
	}
	return p.at
}

// await begins a wait for a place other than a server, whose client reports its waits itself.
func (p place) await(ctx context.Context) *waiting.Wait {
	why := "the database is slow or does not answer, or another session holds a lock"
	switch {
	case p.kind == placeS3:
		why = "the S3 endpoint is slow or does not answer"
	case p.directory() != "" || p.kind == placeKine && !strings.Contains(p.at, "://"):
		why = "the data is large, its disk is slow, or another process holds a lock"
	}
	return waiting.For(ctx, p.String()+": "+why)
}

// check returns an error if sink, which writes to p, would be refused.
func (p place) check(ctx context.Context, sink *datalog.Sink) error {
	defer p.await(ctx).End()
	return p.explain(sink.Check(ctx))
}

// directory returns the directory of a place on disk; empty for other places.
func (p place) directory() string {
	switch p.kind {
	case placeData:
		return p.data.Directory()
	case placeFile:
		return filepath.Dir(p.at)
	}
	return ""
}

// aside returns where temporary data goes on its way to p: next to p, where space is
// needed anyway.
func (p place) aside() snapshot.Aside { return snapshot.Aside{Beside: p.directory()} }

// rowBytes is roughly what a record needs in addition to its key and value.
const rowBytes = 64

// checkRoom returns an error if there is not enough space at p.
func (p place) checkRoom(s snapshot.State) error {
	if p.directory() == "" {
		return nil
	}
	return durable.CheckRoom(p.directory(), s.Bytes+rowBytes*s.Records, 0)
}

// target returns the target that writes keelson's data at p.
func (p place) target(cfg *datastore.Config, replace bool) (datalog.Target, error) {
	if p.kind != placeData {
		return nil, config.Usagef("%s is not a place for keelson's data: name a data directory or a datastore's URL, such as postgres://…", p)
	}
	t, err := p.data.Target(cfg, replace)
	if err != nil {
		return nil, config.Usagef("%s", err)
	}
	return t, nil
}

// dataFlags are the server's flags that select its data. They are also read from the
// server's variables and configuration file.
type dataFlags struct {
	config *config.Config
	all    *pflag.FlagSet
}

// dataFlagNames are the flags of dataFlags.
var dataFlagNames = []string{"config-file", "name", "data-dir", "datastore"}

// addDataFlags adds these flags to cmd.
func addDataFlags(cmd *cobra.Command) *dataFlags {
	d := &dataFlags{config: config.New(), all: pflag.NewFlagSet("", pflag.ContinueOnError)}
	d.config.AddFlags(d.all)
	for _, name := range dataFlagNames {
		cmd.Flags().AddFlag(d.all.Lookup(name))
	}
	return d
}

// typed reports whether the command line selects the data.
func (d *dataFlags) typed() bool {
	for _, name := range dataFlagNames {
		if name != "name" && d.all.Changed(name) {
			return true
		}
	}
	return false
}

// place returns where the data is. If the command line names a directory, exactly this
// directory must be used: a variable or the configuration file must not select other
// data, as they may for a server, which also keeps its socket in the directory.
func (d *dataFlags) place(cmd *cobra.Command, environ []string) (place, error) {
	typed, directory := d.all.Changed("datastore"), d.all.Changed("data-dir")
	if err := d.config.Read(d.all, environ); err != nil {
		return place{}, err
	}
	dir, database, err := d.config.Server.Data()
	if err != nil {
		return place{}, config.Usagef("%s", strings.TrimPrefix(err.Error(), embed.ErrConfig.Error()+": "))
	}
	if directory && !typed && (database != "" || !isDirectory(d.config.Server.DataDir, dir)) {
		return place{}, config.Usagef("--data-dir names a directory, but KEELSON_DATASTORE or the configuration file selects other data: to use the directory, add --datastore=sqlite; to use the other data, leave out --data-dir")
	}
	if database == "" {
		return placeOf(drivers.Directory(dir)), nil
	}
	if typed && drivers.HasSecret(database) {
		warn(cmd, passwordTyped)
	}
	return placeInDatastore(database)
}

// isDirectory reports whether path names the directory with this absolute path.
func isDirectory(path, absolute string) bool {
	p, err := filepath.Abs(path)
	return err == nil && p == absolute
}

// quietLogger returns the logger for packages that log what happens in a server. Commands
// print themselves what matters, so it prints only warnings.
func quietLogger(cmd *cobra.Command) *logrus.Entry {
	logger := logrus.New()
	logger.SetOutput(cmd.ErrOrStderr())
	logger.SetLevel(logrus.WarnLevel)
	logger.SetFormatter(warnings{})
	return logrus.NewEntry(logger)
}

// warnings formats log entries like the output of warn.
type warnings struct{}

// Format implements logrus.Formatter.
func (warnings) Format(e *logrus.Entry) ([]byte, error) {
	text := e.Message
	for _, name := range slices.Sorted(maps.Keys(e.Data)) {
		text += fmt.Sprintf("; %s: %v", name, e.Data[name])
	}
	return fmt.Appendf(nil, warningLine, text), nil
}

// wouldRefuse returns the error of a dry run that has read everything, but would not be
// allowed to write.
func wouldRefuse(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the command would currently be refused: %w", err)
}

// explain translates an error of a Copy to p for people. As long as a sink has not
// finished, nothing has changed.
func (p place) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, datalog.ErrExists):
		return fmt.Errorf("%s has data already: nothing was changed; --force replaces it for good, so save it first with keelson snapshot save", p)
	case errors.Is(err, datalog.ErrInUse):
		return fmt.Errorf("%s: nothing was changed: %w", p, err)
	case errors.Is(err, snapshot.ErrInvalid), errors.Is(err, eventlog.ErrUnknown):
		return err
	case errors.Is(err, context.Canceled):
		return fmt.Errorf("interrupted: nothing was changed at %s", p)
	}
	return fmt.Errorf("%s: %w", p, durable.Explain(err, p.directory()))
}
