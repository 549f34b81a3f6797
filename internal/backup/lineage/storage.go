package lineage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// ErrDamaged means that a record cannot be decoded.
var ErrDamaged = errors.New("this record of a backup's origin is damaged")

var (
	recordName = regexp.MustCompile(`^\.keelson-[0-9a-f]{16}\.origin-[0-9]+-[0-9a-f]{8}$`)
	seriesForm = regexp.MustCompile(`^[0-9a-f]{16}$`)
)

// Name returns the record's name in a backup location. A changed record has another Seq, and so another name.
func (r Record) Name() string {
	return fmt.Sprintf("%s%s.origin-%d-%s", inventory.HiddenPrefix, r.Series, r.Seq, r.Writer.hash())
}

// IsRecord reports whether name is that of a record.
func IsRecord(name string) bool { return recordName.MatchString(name) }

func (r Record) encode() []byte {
	text, _ := json.MarshalIndent(r, "", "  ") // it has only plain values
	return append(text, '\n')
}

func decode(text []byte) (r Record, _ error) {
	if json.Unmarshal(text, &r) != nil || !seriesForm.MatchString(r.Series) || r.Seq <= 0 || r.Seq > 1<<62 {
		return Record{}, ErrDamaged
	}
	return r, nil
}

// Put stores the record in a backup location.
func (r Record) Put(ctx context.Context, in objstore.Store) error {
	return in.Put(ctx, r.Name(), r.encode())
}

// Save stores the record in a data directory.
func (r Record) Save(ctx context.Context, dir string) error {
	return objstore.Directory(dir).Put(ctx, layout.Lineage, r.encode())
}

// Load returns the record of a data directory, if it has a readable one. The backup locations have copies.
func Load(dir string) Record {
	if dir == "" {
		return Record{}
	}
	text, _ := os.ReadFile(filepath.Join(dir, layout.Lineage))
	r, _ := decode(text)
	return r
}

// Read returns the records among the names in a location. It fetches only those that cached lacks.
// With an error, it returns those that it could read.
func Read(ctx context.Context, from objstore.Bucket, names []string, cached Records) (Records, error) {
	byName := make(map[string]Record, len(cached))
	for _, r := range cached {
		byName[r.Name()] = r
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !IsRecord(name) })
	found := make(Records, len(names))
	var fetching errgroup.Group
	fetching.SetLimit(8)
	for i, name := range names {
		found[i] = byName[name]
		if !found[i].Exists() {
			fetching.Go(func() (err error) {
				found[i], err = fetch(ctx, from, name)
				return err
			})
		}
	}
	err := fetching.Wait()
	return Merge(found), err
}

func fetch(ctx context.Context, from objstore.Bucket, name string) (Record, error) {
	text, err := from.Get(ctx, name)
	if errors.Is(err, fs.ErrNotExist) { // its writer has removed it, long after it stored a newer one
		return Record{}, nil
	}
	if err != nil {
		return Record{}, err
	}
	r, err := decode(text)
	if err != nil {
		return r, advice.Hint(fmt.Errorf("%s/%s: %w", from, name, err), ": delete it")
	}
	return r, nil
}
