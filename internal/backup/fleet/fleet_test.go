package fleet

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// counting counts the objects that are fetched.
type counting struct {
	objstore.Store
	gets *atomic.Int64
}

func (c counting) Get(ctx context.Context, name string) ([]byte, error) {
	c.gets.Add(1)
	return c.Store.Get(ctx, name)
}

func hours(n int) time.Duration { return time.Duration(n) * time.Hour }

func TestSurvey(t *testing.T) {
	root, now := t.TempDir(), time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	write := func(name string) {
		testaid.Must(t, os.MkdirAll(filepath.Dir(root+"/"+name), 0o700))
		testaid.Must(t, os.WriteFile(root+"/"+name, nil, 0o600))
	}
	var seq, records int64
	site := func(dir, host, parent string, every int, hoursAgo ...int) lineage.Record {
		seq++
		r := lineage.Record{
			Seq: seq, Series: fmt.Sprintf("%016x", seq), Parent: parent, Began: lineage.Restored,
			Writer: lineage.Here(system.Host{}, host, "", "/data"),
			Since:  now.Add(-hours(hoursAgo[0])), Every: hours(every),
		}
		for i, ago := range hoursAgo {
			write(dir + "/" + inventory.Snapshot{ID: r.Series, Revision: int64(i + 2), Time: now.Add(-hours(ago))}.String())
		}
		if host != "" {
			records++
			testaid.Must(t, r.Put(t.Context(), objstore.Directory(root+"/"+dir)))
		}
		return r
	}
	site("abandoned", "alive", "", 24, 500)
	site("clock", "ahead", "", 24, -999)
	write("damaged/" + site("damaged", "x", "", 24, 1).Name())
	site("drilled", "spare", site("drilled", "real", "", 24, 99, 1).Series, 24, 50)
	site("earlier", "", "", 0, 30)
	site("eu/hourly", "late", "", 1, 3)
	site("eu/weekly", "slow", "", 168, 100)
	site("replaced", "new", site("replaced", "old", "", 24, 90).Series, 24, 2)
	site("shared", "alive", "", 24, 25, 1)
	site("shared", "dead", "", 24, 50)
	write("unrelated/file")

	var gets atomic.Int64
	sites, err := Survey(t.Context(), counting{objstore.Directory(root), &gets}, 0, now)
	testaid.Must(t, err)
	var got []string
	for _, s := range sites {
		got = append(got, fmt.Sprintf("%s %s %.0f", s.Host, s.State, s.Newest.Sub(s.Oldest).Hours()))
	}
	want := []string{"ahead overdue 0", " unreadable 0", "real ok 98", "spare drill 49", " overdue 0", "late overdue 0", "slow ok 0", "new ok 88", "alive ok 24", "dead overdue 0"}
	if !slices.Equal(got, want) || gets.Load() != records {
		t.Errorf("got %q with %d downloads, want %q with %d", got, gets.Load(), want, records)
	}
}
