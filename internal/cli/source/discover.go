package source

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/scheduled"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/storage/etcddir"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/storage/registry"
)

// part is a location from which objects are read.
type part struct {
	cli.Location
	given      string    // as given on the command line: the directory of a backup, or a pattern
	discovered bool      // found by keelson, in a directory or with a pattern
	timeline   *timeline // nil unless it is a continuous backup

	// What is known about a backup before it is opened.
	id       string
	revision int64
	taken    time.Time // zero: it has the current data
	exact    bool      // taken is the exact time: later revisions did not exist yet
}

// name distinguishes the timelines of a continuous backup.
func (s part) name() string {
	if s.timeline == nil || s.timeline.Number == 0 {
		return s.String()
	}
	if s.timeline.undoneAfter != 0 {
		return fmt.Sprintf("the part after revision %d of timeline %d of %s", s.timeline.undoneAfter, s.timeline.Number, s)
	}
	return fmt.Sprintf("timeline %d of %s", s.timeline.Number, s)
}

// sources returns the sources that the flags or variables name, with each snapshot in a
// directory and each timeline as a separate source.
func (o *Flags) sources(ctx context.Context) (all []part, err error) {
	defer func() {
		if err == nil && o.timeline != 0 && !slices.ContainsFunc(all, func(s part) bool { return s.timeline != nil }) {
			err = config.Usagef("--timeline needs --from with a continuous backup")
		}
	}()
	texts, window := o.From, o.window
	window.Timeline = o.timeline
	if len(texts) == 0 {
		if text := cli.LookupEnviron(o.environ, config.EnvPrefix+"FROM"); text != "" {
			texts = []string{text}
			defer func() { o.noteVariable(all) }()
		} else {
			at := cli.ServerLocation(cli.LookupEnviron(o.environ, cli.EtcdctlPrefix+"ENDPOINTS"))
			if at.Address == "" {
				at.Address, err = o.localServer(ctx)
			}
			if err != nil {
				return nil, err
			}
			texts, o.servers[at.Address] = []string{at.Address}, true
		}
	}
	for _, text := range texts {
		if o.servers[text] {
			all = append(all, part{Location: cli.ServerLocation(text), given: text, exact: true})
			continue
		}
		if len(o.From) > 0 {
			cli.WarnIfPassword(o.cmd, text, config.EnvPrefix+"FROM")
		}
		found, err := timelinesAt(ctx, o.cmd, text, window)
		if window.Since.Time.IsZero() || o.Since != "" { // --at may be in an undone part, and would silently select the branch point
			found = withBranches(found)
		}
		if err == nil && found == nil {
			found, err = backupsAt(ctx, text)
		}
		if err != nil {
			return nil, err
		}
		if found = withoutEmpty(found); found == nil {
			at, err := cli.ParseSource(text)
			if err != nil {
				return nil, err
			}
			one := part{Location: at, given: at.String(), exact: at.Kind == cli.KindServer}
			if at.Kind == cli.KindFile || at.Kind == cli.KindS3 {
				one = backupAt(at, fileTime(at.Address))
			}
			found = []part{one}
		}
		all = append(all, found...)
	}
	return all, nil
}

// noteVariable says once that KEELSON_FROM is in effect, since it may be left from an import.
func (o *Flags) noteVariable(found []part) {
	text := "KEELSON_FROM selects the source"
	if len(found) > 0 {
		text += " " + found[0].given // without a password
	}
	o.once(cli.Notef, text)
}

// withoutEmpty leaves out backups of a store that was never written to, unless there are no
// others. After a disk loss they would be the newest, and hide the real ones.
func withoutEmpty(found []part) []part {
	if others := slices.DeleteFunc(slices.Clone(found), func(o part) bool { return o.revision == 1 }); len(others) > 0 {
		return others
	}
	return found
}

func isAuxiliary(file string) bool { return scheduled.IsAuxiliary(filepath.Base(file)) }

// backupAt returns the source for a backup. If its name has no timestamp, the modification
// time is an upper bound.
func backupAt(at cli.Location, modified time.Time) part {
	from := part{Location: at, given: at.String(), taken: modified}
	if id, revision, made, ok := scheduled.ParseName(withoutCompression(path.Base(at.Address))); ok {
		from.id, from.revision, from.taken, from.exact = id, revision, made, true
	}
	return from
}

func fileTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{} // a file in S3, or an error that opening it will show
	}
	return info.ModTime()
}

// isPattern reports whether a name contains characters that a shell expands.
func isPattern(name string) bool { return strings.ContainsAny(name, "*?[") }

// backupsAt returns the backups in a directory, with a prefix in S3, or that match a
// pattern. It returns nil if text names a single place.
func backupsAt(ctx context.Context, text string) ([]part, error) {
	if strings.HasPrefix(text, objstore.S3Scheme) {
		return backupsInS3(ctx, text)
	}
	if strings.Contains(text, "://") || strings.HasPrefix(text, cli.KinePrefix) {
		return nil, nil
	}
	info, err := os.Stat(text)
	var files []string
	switch {
	case err != nil && isPattern(text):
		if files, err = filepath.Glob(text); !isAuxiliary(text) {
			files = slices.DeleteFunc(files, isAuxiliary)
		}
		if err != nil || len(files) == 0 {
			return nil, config.Usagef("no file matches %s", text)
		}
	case err == nil && info.IsDir():
		if files, err = backupsIn(text); err != nil || len(files) == 0 {
			return nil, err
		}
	default:
		return nil, nil
	}
	var all []part
	for _, file := range files {
		at, err := cli.ParseLocation(file)
		if err != nil {
			return nil, err
		}
		one := backupAt(at, fileTime(file))
		one.given, one.discovered = text, true
		all = append(all, one)
	}
	return all, nil
}

// withoutCompression removes the extension of a compressed or encrypted file. It includes formats
// that keelson cannot unpack, so that such backups are reported and not overlooked.
func withoutCompression(name string) string {
	if ext := path.Ext(name); slices.Contains([]string{".zip", ".gz", ".tgz", ".zst", ".xz", ".bz2", agekey.Suffix}, ext) {
		return strings.TrimSuffix(name, ext)
	}
	return name
}

// backupsIn returns the files in etcd's format and the compressed files in a directory, unless it
// is the data directory of a server.
func backupsIn(dir string) (files []string, err error) {
	if _, err := kine.FindFile(dir); err == nil || etcddir.Is(dir) {
		return nil, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		file := filepath.Join(dir, e.Name())
		if registry.IsDataDirFile(file) {
			return nil, nil
		}
		// The name counts too, so that a backup without a readable header is reported and not overlooked.
		named := !e.IsDir() && (withoutCompression(file) != file || filepath.Ext(file) == ".db")
		if !isAuxiliary(file) && (named || etcdfile.IsFile(file) || cli.IsCompressed(file)) {
			files = append(files, file)
		}
	}
	return files, nil
}

// backupsInS3 returns the objects that match a pattern, or without a pattern those with
// the prefix and the name of a backup.
func backupsInS3(ctx context.Context, text string) ([]part, error) {
	dir, pattern := text, "*.db"
	if at := strings.LastIndex(text, "/"); isPattern(text[at:]) {
		dir, pattern = text[:at], text[at+1:]
	} else if strings.HasSuffix(text, ".db") {
		return nil, nil
	}
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, config.Usagef("%s: %s", text, err)
	}
	opt, err := cli.S3Options(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer cli.Location{Kind: cli.KindS3, Address: dir}.StartWait(ctx).End()
	objects, err := objstore.List(ctx, dir, opt)
	switch {
	case err != nil && dir == text:
		return nil, nil // an object that may be read, but not listed
	case errors.Is(err, objstore.ErrUsage):
		return nil, config.Usagef("%s", err)
	case err != nil:
		return nil, err
	}
	var all []part
	for _, object := range objects {
		ok, _ := path.Match(pattern, object.Name)
		if ok = ok || dir == text && withoutCompression(object.Name) != object.Name; !ok || isAuxiliary(object.Name) && !isAuxiliary(pattern) {
			continue
		}
		one := backupAt(cli.Location{Kind: cli.KindS3, Address: strings.TrimSuffix(dir, "/") + "/" + object.Name}, object.Modified)
		one.given, one.discovered = text, true
		all = append(all, one)
	}
	if len(all) == 0 && dir != text {
		return nil, config.Usagef("no object matches %s", text)
	}
	return all, nil
}
