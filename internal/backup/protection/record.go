package protection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/durable"
)

// OfPeers is the Record of a cluster node. It keeps the settings that its peers report in a file, one per line.
// The file exists once a majority has answered, so that a later start need not wait for one.
func OfPeers(path string, ask func(context.Context) (all []Setting, majority bool)) Record {
	var expected []Setting
	return func(ctx context.Context, own Own) ([]Setting, error) {
		stored, err := os.ReadFile(path)
		for name := range strings.FieldsSeq(string(stored)) {
			expected = append(expected, Setting(name))
		}
		reported, majority := ask(ctx)
		expected = slices.DeleteFunc(append(expected, reported...), own.waives)
		slices.Sort(expected)
		expected = slices.Compact(expected)
		missing := errors.Is(err, fs.ErrNotExist)
		if missing && !majority {
			return expected, fmt.Errorf("%w: most members have not answered yet", ErrUnknown)
		}
		if err != nil && !missing {
			return expected, fmt.Errorf("%w: %w", ErrUnknown, err)
		}
		var text []byte
		for _, s := range expected {
			text = fmt.Appendln(text, s)
		}
		if !missing && slices.Equal(text, stored) {
			return expected, nil
		}
		return expected, durable.Write(path, text)
	}
}

// errSettled is how a Record says that its answer cannot change before a restart.
var errSettled = errors.New("the settings are recorded")

// OfSelf is the Record of a single server. It keeps the settings in guarded in a file, until the server waives them.
func OfSelf(path string, guarded []Setting) Record {
	record := OfPeers(path, func(context.Context) ([]Setting, bool) { return guarded, true })
	return func(ctx context.Context, own Own) ([]Setting, error) {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) && len(guarded) == 0 {
			return nil, errSettled
		}
		expected, err := record(ctx, own)
		return expected, cmp.Or(err, errSettled)
	}
}

// BlobPrefix is followed by a Setting. Package archive ignores such names, in every release.
const BlobPrefix = "protection-"

// InDatabase is the Record of a shared database: a blob for each setting, in the history's table. Each access
// opens a connection, so it looks once a minute, and when the server's situation has changed.
func InDatabase[T comparable](blobs archive.Blobs, situation func() T) Record {
	var (
		expected []Setting
		last     T
		due      time.Time
	)
	return func(ctx context.Context, own Own) ([]Setting, error) {
		now := situation()
		if now == last && time.Now().Before(due) {
			return expected, nil
		}
		names, err := blobs.List(ctx)
		if err != nil {
			return expected, fmt.Errorf("%w: %w", ErrUnknown, err)
		}
		last, due = now, time.Now().Add(time.Minute)
		expected = nil
		for s := range settings {
			name := BlobPrefix + string(s)
			switch _, stored := names[name]; {
			case stored && own.waives(s):
				err = errors.Join(err, blobs.Delete(ctx, name))
			case stored:
				expected = append(expected, s)
			case own.has(s):
				err = errors.Join(err, blobs.Put(ctx, name, []byte("\n")))
			}
		}
		return expected, err
	}
}
