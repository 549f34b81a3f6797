package inspect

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

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/backup"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/drivers"
	"github.com/keelson-io/keelson/pkg/etcddir"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/etcdfile"
	"github.com/keelson-io/keelson/pkg/snapshot/kine"
)

// source is a location from which objects are read.
type source struct {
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
func (s source) name() string {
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
func (o *objectFlags) sources(ctx context.Context, cmd *cobra.Command, environ []string) (all []source, err error) {
	defer func() {
		if err == nil && o.timeline != 0 && !slices.ContainsFunc(all, func(s source) bool { return s.timeline != nil }) {
			err = config.Usagef("--timeline needs --from with a continuous backup")
		}
	}()
	texts, window := o.from, o.window
	window.Timeline = o.timeline
	if len(texts) == 0 {
		if text := cli.LookupEnviron(environ, config.EnvPrefix+"FROM"); text != "" {
			texts = []string{text}
			defer func() { o.noteVariable(cmd, all) }()
		} else {
			at := cli.ServerLocation(cli.LookupEnviron(environ, cli.EtcdctlPrefix+"ENDPOINTS"))
			if at.Address == "" {
				at.Address = cli.NearestServer(ctx, o.access.ClientConfig(false), defaultServer, cli.PackagedServer)
			}
			return []source{{Location: at, given: at.String(), exact: true}}, nil
		}
	}
	for _, text := range texts {
		if len(o.from) > 0 {
			cli.WarnIfPassword(cmd, text, config.EnvPrefix+"FROM")
		}
		found, err := timelinesAt(ctx, cmd, text, window)
		if window.Since.Time.IsZero() || o.since != "" { // --at may be in an undone part, and would silently select the branch point
			found = withBranches(found)
		}
		if err == nil && found == nil {
			found, err = backupsAt(ctx, text)
		}
		if err != nil {
			return nil, err
		}
		if found = withoutEmpty(found); found == nil {
			at, err := cli.ParseLocation(text)
			if err != nil {
				return nil, err
			}
			one := source{Location: at, given: at.String(), exact: at.Kind == cli.KindServer}
			if at.Kind == cli.KindFile || at.Kind == cli.KindS3 {
				one = backupAt(at, fileTime(at.Address))
			}
			found = []source{one}
		}
		all = append(all, found...)
	}
	return all, nil
}

// noteVariable says once that KEELSON_FROM is in effect, since it may be left from an import.
func (o *objectFlags) noteVariable(cmd *cobra.Command, found []source) {
	text := "KEELSON_FROM selects the source"
	if len(found) > 0 {
		text += " " + found[0].given // without a password
	}
	if _, printed := o.noticed.LoadOrStore(text, true); !printed {
		cli.Notef(cmd, "%s", text)
	}
}

// withoutEmpty leaves out backups of a store that was never written to, unless there are no
// others. After a disk loss they would be the newest, and hide the real ones.
func withoutEmpty(found []source) []source {
	if others := slices.DeleteFunc(slices.Clone(found), func(o source) bool { return o.revision == 1 }); len(others) > 0 {
		return others
	}
	return found
}

func isAuxiliary(file string) bool { return backup.IsAuxiliary(filepath.Base(file)) }

// backupAt returns the source for a backup. If its name has no timestamp, the modification
// time is an upper bound.
func backupAt(at cli.Location, modified time.Time) source {
	from := source{Location: at, given: at.String(), taken: modified}
	if id, revision, made, ok := backup.ParseName(withoutCompression(path.Base(at.Address))); ok {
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
func backupsAt(ctx context.Context, text string) ([]source, error) {
	if strings.HasPrefix(text, backup.S3Scheme) {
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
	var all []source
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
		if drivers.IsDataDirFile(file) {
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
func backupsInS3(ctx context.Context, text string) ([]source, error) {
	dir, pattern := text, "*.db"
	if at := strings.LastIndex(text, "/"); isPattern(text[at:]) {
		dir, pattern = text[:at], text[at+1:]
	} else if strings.HasSuffix(text, ".db") {
		return nil, nil
	}
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, config.Usagef("%s: %s", text, err)
	}
	defer cli.Location{Kind: cli.KindS3, Address: dir}.StartWait(ctx).End()
	objects, err := backup.List(ctx, dir, cli.S3Options(ctx))
	switch {
	case err != nil && dir == text:
		return nil, nil // an object that may be read, but not listed
	case errors.Is(err, backup.ErrUsage):
		return nil, config.Usagef("%s", err)
	case err != nil:
		return nil, err
	}
	var all []source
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

// openSources opens all sources as one history, or only the newest if history is false.
func (o *objectFlags) openSources(ctx context.Context, cmd *cobra.Command, from []source, history bool) (all *objectReader, err error) {
	if newest, ok := newestOf(from); len(from) == 1 || ok && !history || o.storedOnly {
		for _, f := range from {
			if f.taken.IsZero() && f.name() != newest.name() { // nothing says that it is older
				cli.Warnf(cmd, "%s was left out: this command reads only %s; to read it, use it alone with --from", f.name(), newest.name())
			}
		}
		all, err = o.openLocation(ctx, cmd, newest, false)
	} else {
		all, err = o.join(ctx, cmd, from)
	}
	if err != nil {
		return nil, err
	}
	return all, all.detectPrefix(ctx, cmd)
}

// join opens several sources as one history.
func (o *objectFlags) join(ctx context.Context, cmd *cobra.Command, from []source) (*objectReader, error) {
	kind, names := cli.KindFile, []string(nil)
	for _, f := range from {
		if f.Kind == cli.KindServer {
			kind = cli.KindServer
		}
		if !slices.Contains(names, f.given) {
			names = append(names, f.given)
		}
	}
	all, err := o.prepare(cli.Location{Kind: kind, Address: strings.Join(names, " and ")})
	if err != nil {
		return nil, err
	}
	all.from, all.joined = names, true
	var parts []past.Part
	found := make(map[string]source)
	from = slices.Clone(from) // opening a source sets its revision
	for i, f := range from {
		name := f.name()
		found[name] = f
		parts = append(parts, past.Part{
			Name: name, ID: f.id, Revision: f.revision, Taken: f.taken, Exact: f.exact,
			Open: func(ctx context.Context) (past.Reader, error) {
				r, err := all.openReader(ctx, cmd, f, false)
				if err != nil {
					return nil, err
				}
				from[i].revision, _ = r.Revisions()
				return readablePart{Reader: r, all: all}, nil
			},
		})
	}
	all.Reader, err = past.Join(ctx, parts, snapshot.Aside{}, func(p *past.Part, why error) error {
		f := found[p.Name]
		all.timelines = slices.DeleteFunc(all.timelines, func(t *timeline) bool { return t == f.timeline })
		switch {
		case errors.Is(why, past.ErrOtherHistory) && f.timeline != nil:
			cli.Warnf(cmd, "%s was left out: %s; to read it, use the backup alone with --timeline=%d", p.Name, escape(why.Error()), f.timeline.Number)
		case errors.Is(why, past.ErrOtherHistory):
			cli.Warnf(cmd, "%s was left out: %s: it is from another cluster, or from before a restore; to read it, use it alone with --from", p.Name, escape(why.Error()))
		case f.discovered:
			cli.Warnf(cmd, "%s was left out: %s", p.Name, escape(why.Error()))
		default:
			return why
		}
		all.leftOut = append(all.leftOut, p.Name)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return o.checkOrder(ctx, cmd, all, slices.DeleteFunc(from, func(f source) bool { return slices.Contains(all.leftOut, f.name()) }))
}

// checkOrder looks for older backups with a higher revision than the newest source. Once both are
// compacted, a join may find no contradiction, and takes such a backup for the latest state. Only
// a server with a leader proves it wrong, since the time of a file may be that of a copy.
func (o *objectFlags) checkOrder(ctx context.Context, cmd *cobra.Command, all *objectReader, joined []source) (*objectReader, error) {
	newest, _ := newestOf(joined)
	if newest.timeline != nil { // it may have been read only up to the selected state
		newest.revision = max(newest.revision, newest.timeline.Newest.Revision)
	}
	i := slices.IndexFunc(joined, func(f source) bool {
		older := !f.taken.IsZero() && (newest.taken.IsZero() || f.taken.Before(newest.taken))
		if f.timeline != nil { // it was listed before the current data was read, but may have grown since
			older, f.revision = newest.taken.IsZero(), min(f.revision, f.timeline.Newest.Revision)
		}
		return older && newest.revision > 0 && f.revision > newest.revision
	})
	if i < 0 {
		return all, nil
	}
	name := joined[i].name()
	if newest.Kind != cli.KindServer || all.stale {
		all.notice(cmd, fmt.Sprintf("%s has a higher revision than %s, which seems newer, and is read as the later state; "+
			"if the store was restored in between, the result is wrong: leave one of them out of --from", name, newest.name()))
		return all, nil
	}
	cli.Warnf(cmd, "%s was left out: it has a higher revision than %s: it is from another cluster, or from before a restore; to read it, use it alone with --from", name, newest.name())
	if err := all.Close(); err != nil {
		return nil, err
	}
	rest, err := o.join(ctx, cmd, slices.Delete(joined, i, i+1))
	if err != nil {
		return nil, err
	}
	rest.leftOut = slices.Concat(all.leftOut, []string{name}, rest.leftOut)
	return rest, nil
}

// historyStart says where the history starts, for output that would otherwise look complete.
func (o *objectReader) historyStart() string {
	_, oldest := o.Revisions()
	return fmt.Sprintf("the history of %s starts at revision %d", o.location, oldest)
}

// olderAdvice says where versions from before the start of the history may be.
func (o *objectReader) olderAdvice(pronoun string) string {
	if len(o.timelines) > 0 && o.flags.since != "" {
		return "the continuous backup may have " + pronoun + " if you omit --since"
	}
	if len(o.timelines) > 0 {
		return "another backup or timeline may have " + pronoun
	}
	return "a backup may have " + pronoun + " (--from)"
}

// newestOf returns the newest source. sure is false if the timestamps are inconclusive.
func newestOf(from []source) (newest source, sure bool) {
	newest, sure = from[0], true
	for _, f := range from {
		sure = sure && (f.exact || f.taken.IsZero())
		if !newest.taken.IsZero() && (f.taken.IsZero() || f.taken.After(newest.taken)) {
			newest = f
		}
	}
	return newest, sure
}
