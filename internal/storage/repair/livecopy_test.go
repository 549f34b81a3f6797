package repair_test

import (
	"fmt"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestCopyOfRunningServer takes each file from before or after some writes, as tar does in one
// order or another. The copy starts, or the advised command makes it start.
func TestCopyOfRunningServer(t *testing.T) {
	tier.Gate(t)
	dir := stopped(t)
	log := openLog(t, dir)
	image := func(from, to int64, journaled bool) string {
		for n := from; n <= to; n++ {
			testaid.Must(t, log.Append(t.Context(), batch(n)))
		}
		if journaled {
			if data, err := log.Journal(t.Context(), batch(to+1)); data == nil {
				t.Fatalf("write %d is not in the journal: %v", to+1, err)
			}
		}
		return clone(t, dir)
	}
	images := []string{image(5, 6, false), image(7, 8, true), image(9, 12, true)}
	testaid.Must(t, log.Close()) // a checkpoint
	log = openLog(t, dir)
	images = append(images, image(14, 15, true))
	testaid.Must(t, log.Close())

	for step, between := range []string{"the journal begins", "commits", "a checkpoint"} {
		for mask := 1; mask < 15; mask++ {
			if mask&1 != 0 && step < 2 {
				continue // only a checkpoint changes the database
			}
			copied, later := clone(t, images[step]), []string{}
			for i, name := range []string{db, wal, shm, journal} {
				if mask>>i&1 != 0 {
					write(t, copied, name, read(t, images[step+1], name))
					later = append(later, name)
				}
			}
			t.Run(fmt.Sprint(between, ", then ", strings.Join(later, "+")), func(t *testing.T) { recoverCopy(t, copied) })
		}
	}
}

func recoverCopy(t *testing.T, dir string) {
	s, _, err := start(t, embed.Config{DataDir: dir})
	repaired := err != nil
	if repaired {
		contains(t, err.Error(), "copied while keelson was running")
		succeeds(t, advised(t, err.Error())...)
		s, _, err = start(t, embed.Config{DataDir: dir})
		testaid.Must(t, err)
	}
	got, err := connect(t, s).Get(t.Context(), "/key/", clientv3.WithPrefix())
	testaid.Must(t, s.Close())
	testaid.Must(t, err)
	serves(t, dir, max(got.Count, 4), repaired)
}
