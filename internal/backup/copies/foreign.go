package copies

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
)

// Left has the places that may still have purged values, by path or description.
type Left map[string]Remains

// AddForeign adds the entries of dir that match a pattern, and have the data of etcd or kine. Their free pages and logs keep
// values that no reader shows, so the rule is that a file has no value of a key if the key's name is nowhere in it.
func (l Left) AddForeign(ctx context.Context, dir, pattern string, purges purge.List) {
	for _, path := range l.match(dir, pattern) {
		s := keySearch{pending: slices.Clone(purges)}
		if err := s.walk(ctx, path); err != nil {
			l[path] = Remains{Reason: "it cannot be read: " + err.Error()}
		} else if len(s.found) > 0 {
			l[path] = Remains{Reason: "it has the data of etcd or kine from before keelson took over", Of: s.found}
		}
	}
}

// AddOlder adds the entries of dir that match a pattern, unless they were made after the last purge.
func (l Left) AddOlder(dir, pattern, reason string, purges purge.List) {
	for _, path := range l.match(dir, pattern) {
		if info, err := os.Stat(path); err != nil || info.ModTime().Before(purges.LastRequested().Time) {
			l[path] = Remains{Reason: reason}
		}
	}
}

func (l Left) match(dir, pattern string) []string {
	paths, err := durable.Match(dir, pattern)
	if err != nil {
		l[dir] = Remains{Reason: "it cannot be searched for copies: " + err.Error(), Advice: "Let the server's user list that directory."}
	}
	return paths
}

// migrationJournal is switchover.JournalFile.
const migrationJournal = "/var/lib/keelson-migrate/journal.json"

// AddMigrated adds the datastore that keelson migrate has set aside on the machine with this root. The service's user
// may not read that, or even see whether it exists. Then the record of the migration stands for it.
func (l Left) AddMigrated(ctx context.Context, root string, purges purge.List) {
	path := root + migrationJournal
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var journal struct {
		Etcd bool
		Old  string
	}
	if err == nil {
		err = json.Unmarshal(text, &journal)
	}
	dir, name := filepath.Split(journal.Old)
	if journal.Etcd {
		dir, name = journal.Old, "member"
	}
	if err == nil {
		_, err = durable.Match(dir, "*")
	}
	if err != nil {
		l[path] = Remains{
			Reason: "it records a migration, whose old datastore the server cannot read",
			Advice: "Delete the files *.before-keelson in or beside the path that its field Old names, " +
				"such as /var/lib/etcd/member.before-keelson. Then delete " + path + ". That gives up keelson migrate --back.",
		}
		return
	}
	for _, suffix := range []string{".before-keelson", ".before-export*", ".earlier*"} {
		l.AddForeign(ctx, dir, name+"*"+suffix, purges)
	}
}

// keySearch finds the purges whose keys occur in some files.
type keySearch struct{ pending, found purge.List }

func (s *keySearch) walk(ctx context.Context, path string) error {
	return filepath.WalkDir(path, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil, entry.IsDir():
			return err
		case len(s.pending) == 0:
			return fs.SkipAll
		case !entry.Type().IsRegular():
			return fmt.Errorf("%s is not a regular file", path)
		}
		return s.read(ctx, path)
	})
}

func (s *keySearch) read(ctx context.Context, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	buf := make([]byte, searchChunk+maxSought)
	for at := int64(0); len(s.pending) > 0; at += searchChunk {
		n, err := f.ReadAt(buf, at)
		occurs := func(r pack.Range) bool { return bytes.Contains(buf[:n], []byte(commonStart(r))) }
		s.pending = slices.DeleteFunc(s.pending, func(p purge.Purge) bool {
			found := slices.ContainsFunc(p.Ranges, occurs)
			if found {
				s.found = append(s.found, p)
			}
			return found
		})
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

const (
	searchChunk = 1 << 20
	maxSought   = 400 // SQLite may split a longer key between pages
)

// commonStart returns a text with which all keys in r begin.
func commonStart(r pack.Range) string {
	start := r.From[:min(len(r.From), maxSought)]
	for ; start != ""; start = start[:len(start)-1] {
		last := len(start) - 1
		isEnd := r.End == start[:last]+string([]byte{start[last] + 1})
		if isEnd || strings.HasPrefix(r.End, start) {
			break
		}
	}
	return start
}
