package protection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/history/archive"
)

// Ask returns what the other members report, and whether a majority has answered. It carries over from before the
// retentions of those that are silent.
type Ask func(ctx context.Context, before Kept) (reported Known, majority bool)

// OfPeers is the Record of a cluster node. It keeps the settings that its peers report in a file, one per line.
// The file exists once a majority has answered, so that a later start need not wait for one.
func OfPeers(path string, ask Ask) Record {
	var known Known
	return func(ctx context.Context, own Own, _ bool) (Known, error) {
		stored, err := os.ReadFile(path)
		expected, before := slices.Clone(known.Expected), Kept{}
		for name := range strings.FieldsSeq(string(stored)) {
			if server, r, isKept := parseKept(name); isKept {
				before.Add(server, r)
			} else {
				expected = append(expected, Setting(name))
			}
		}
		maps.Copy(before, known.Others) // the file may be unwritable
		if own.has(Encryption) {
			expected = append(expected, encrypted)
		}
		reported, majority := ask(ctx, before)
		expected = slices.DeleteFunc(append(expected, reported.Expected...), own.waives)
		slices.Sort(expected)
		known = Known{slices.Compact(expected), reported.Others}
		missing := errors.Is(err, fs.ErrNotExist)
		if missing && !majority {
			return known, fmt.Errorf("%w: most members have not answered yet", ErrUnknown)
		}
		if err != nil && !missing {
			return known, fmt.Errorf("%w: %w", ErrUnknown, err)
		}
		text := known.text()
		if !missing && slices.Equal(text, stored) {
			return known, nil
		}
		return known, durable.Write(path, text)
	}
}

func (k Known) text() (text []byte) {
	for _, s := range k.Expected {
		text = fmt.Appendln(text, s)
	}
	for _, server := range k.Others.Servers() {
		text = fmt.Appendln(text, k.Others[server].name(server))
	}
	return text
}

// errSettled is how a Record says that its answer cannot change before a restart.
var errSettled = errors.New("the settings are recorded")

// OfSelf is the Record of a single server. It keeps the settings in guarded in a file, until the server waives them.
func OfSelf(path string, guarded []Setting) Record {
	record := OfPeers(path, func(context.Context, Kept) (Known, bool) { return Known{Expected: guarded}, true })
	return func(ctx context.Context, own Own, fresh bool) (Known, error) {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) && len(guarded) == 0 && !own.has(Encryption) {
			return Known{}, errSettled
		}
		known, err := record(ctx, own, fresh)
		return known, cmp.Or(err, errSettled)
	}
}

// BlobPrefix is followed by a Setting. Package archive ignores such names, in every release.
const BlobPrefix = "protection-"

// InDatabase is the Record of a shared database: a blob for each setting and for each server's retention, in the history's
// table. Each access opens a connection, so it looks once a minute, and when the server's situation has changed.
func InDatabase[T comparable](blobs archive.Blobs, self string, situation func() T) Record {
	var (
		known Known
		last  T
		due   time.Time
	)
	return func(ctx context.Context, own Own, fresh bool) (Known, error) {
		now := situation()
		if !fresh && now == last && time.Now().Before(due) {
			return known, nil
		}
		names, err := blobs.List(ctx)
		if err != nil {
			return known, fmt.Errorf("%w: %w", ErrUnknown, err)
		}
		last, due = now, time.Now().Add(time.Minute)
		known.Expected = nil
		for s := range settings {
			name := BlobPrefix + string(s)
			switch _, stored := names[name]; {
			case stored && own.waives(s):
				err = errors.Join(err, blobs.Delete(ctx, name))
			case stored:
				known.Expected = append(known.Expected, s)
			case own.has(s):
				err = errors.Join(err, blobs.Put(ctx, name, []byte("\n")))
			}
		}
		known.Others = Kept{}
		for _, b := range keptBlobs(names) {
			if b.server != self {
				known.Others.Add(b.server, b.Retention)
			}
		}
		return known, errors.Join(err, storeRetention(ctx, blobs, names, self, own.Keeps.Holding(own.lacks(known.Expected))))
	}
}

// keptBlob is the retention of one server of a shared database.
type keptBlob struct {
	Retention
	name, server string
}

func keptBlobs(names map[string]int64) (all []keptBlob) {
	for name := range names {
		text, isSetting := strings.CutPrefix(name, BlobPrefix)
		if server, r, isKept := parseKept(text); isSetting && isKept {
			all = append(all, keptBlob{r, name, server})
		}
	}
	return all
}

// manyServers is the number of retentions from which a new server replaces those that its own covers. Each pod is a new server.
const manyServers = 64

// storeRetention replaces the server's earlier retention.
func storeRetention(ctx context.Context, blobs archive.Blobs, names map[string]int64, self string, own Retention) error {
	name, all := BlobPrefix+own.name(self), keptBlobs(names)
	_, stored := names[name]
	isNew := !stored && own != (Retention{})
	if isNew {
		if err := blobs.Put(ctx, name, []byte("\n")); err != nil {
			return err
		}
	}
	return deleteBlobs(ctx, blobs, all, func(b keptBlob) bool {
		isCovered := isNew && len(all) >= manyServers && own.Or(b.Retention) == own
		return isCovered || b.server == self && b.name != name
	})
}

// Forget removes from a shared database the retentions of all servers but those that run.
func Forget(ctx context.Context, blobs archive.Blobs, running []string) error {
	names, err := blobs.List(ctx)
	if err != nil {
		return err
	}
	return deleteBlobs(ctx, blobs, keptBlobs(names), func(b keptBlob) bool { return !slices.Contains(running, b.server) })
}

func deleteBlobs(ctx context.Context, blobs archive.Blobs, all []keptBlob, match func(keptBlob) bool) error {
	var names []string
	for _, b := range all {
		if match(b) {
			names = append(names, b.name)
		}
	}
	if names == nil {
		return nil
	}
	return blobs.Delete(ctx, names...)
}
