package protection

import (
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
func OfPeers(path string, ask func(context.Context) []Setting) Record {
	var expected []Setting
	return func(ctx context.Context, own Own) ([]Setting, error) {
		stored, err := os.ReadFile(path)
		for name := range strings.FieldsSeq(string(stored)) {
			expected = append(expected, Setting(name))
		}
		expected = slices.DeleteFunc(append(expected, ask(ctx)...), own.waives)
		slices.Sort(expected)
		expected = slices.Compact(expected)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return expected, err
		}
		var text []byte
		for _, s := range expected {
			text = fmt.Appendln(text, s)
		}
		if slices.Equal(text, stored) {
			return expected, nil
		}
		return expected, durable.Write(path, text)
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
		last, due = now, time.Now().Add(time.Minute)
		names, err := blobs.List(ctx)
		if err != nil {
			return expected, err
		}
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
