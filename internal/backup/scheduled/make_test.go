package scheduled

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// stopsAtKeep is a directory whose server shuts down just as a backup has been stored.
type stopsAtKeep struct {
	objstore.Directory
	stop func()
}

func (d stopsAtKeep) Keep(ctx context.Context, path, name string) error {
	defer d.stop()
	return d.Directory.Keep(ctx, path, name)
}

// TestRetentionAtShutdown: retention does not need the store, which may be closing.
func TestRetentionAtShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, "@every 1h", "1")
		f.run(t, 90*time.Minute)
		before := f.files(t)

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		f.opt.Place = stopsAtKeep{objstore.Directory(f.dir), stop}
		f.opt.ID = func(ctx context.Context) (string, error) { return ourID, ctx.Err() }
		if err := New(f.opt).Run(ctx); err != nil {
			t.Fatal(err)
		}
		if after := f.files(t); len(before) != 1 || len(after) != 1 || after[0] == before[0] {
			t.Errorf("the directory had %q and has %q", before, after)
		}
	})
}
