package lineage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// A pod restores at every start, and each start reads all records.
func TestRecordsLevelOff(t *testing.T) {
	for name, writer := range map[string]func(int) Writer{
		"one pod":           func(int) Writer { return siteA },
		"replaced machines": func(i int) Writer { return machine(fmt.Sprint(i), "/data") },
	} {
		dir, data := objstore.Directory(t.TempDir()), dataA
		for i := range 3 * keptRecords {
			k := NewKeeper("", Record{}, nil, dir, func(data string) (Store, bool) { return Store{Writer: writer(i), Data: data}, true })
			testaid.Must(t, k.Sync(t.Context(), dir, data))
			if _, r := k.Catalog(); r.Lineage != dataA {
				t.Fatalf("the lineage is lost: %+v", r)
			}
			data = RestoredName(data)
		}
		if names, _ := dir.List(t.Context(), ""); len(names) != keptRecords {
			t.Error(name, names)
		}
	}
}

func TestKeeperFollowsRename(t *testing.T) {
	dir, backups, w := t.TempDir(), objstore.Directory(t.TempDir()), siteA
	testaid.Must(t, backups.Put(t.Context(), Record{Series: dataB, Seq: 1}.Name(), []byte("damage")))
	k := NewKeeper(dir, Record{}, backups, nil, func(data string) (Store, bool) { return Store{Writer: w, Data: data}, true })
	for _, w = range []Writer{siteA, siteB} {
		if err := k.Sync(t.Context(), backups, dataA); !errors.Is(err, ErrDamaged) {
			t.Errorf("the damaged record is not reported: %v", err)
		}
		r := Load(dir)
		if _, err := backups.Get(t.Context(), r.Name()); err != nil || r.Series != dataA || !r.Writer.Is(w) {
			t.Errorf("%+v: %v", r, err)
		}
	}
}

// writeOnly is a location whose credentials allow no listing.
type writeOnly struct{ objstore.Directory }

func (writeOnly) List(context.Context, string) ([]string, error) { return nil, fs.ErrPermission }

func TestHasRead(t *testing.T) {
	open, closed := objstore.Directory(t.TempDir()), writeOnly{objstore.Directory(t.TempDir())}
	k := NewKeeper("", Record{}, closed, open, func(data string) (Store, bool) { return Store{Writer: siteA, Data: data}, true })
	testaid.Must(t, errors.Join(k.Sync(t.Context(), open, dataA), k.Sync(t.Context(), closed, dataA)))
	if !k.HasRead(open, dataA) || k.HasRead(open, dataB) || k.HasRead(closed, dataA) {
		t.Error("only a listing for the same data counts")
	}
}

func TestDecode(t *testing.T) {
	for _, fields := range []string{`"seq":0`, `"seq":9000000000000000000`, `"series":"../x"`, `"writer":1`} {
		if _, err := decode([]byte(`{"seq":1,"series":"` + dataA + `",` + fields + `}`)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", fields, err)
		}
	}
}
