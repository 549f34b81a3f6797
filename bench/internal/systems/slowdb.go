package systems

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

// DatabaseFaults returns the troubles of a PostgreSQL that is 2 ms from its servers. They also need a C compiler.
func DatabaseFaults() (all []Fault) {
	for _, sync := range []time.Duration{100 * time.Millisecond, 500 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second} {
		all = append(all, Fault{
			Name: fmt.Sprint("commit-", sync.Seconds()), Doc: fmt.Sprintf("each fsync takes %g s", sync.Seconds()),
			inject: func(_ context.Context, s *Server) error { return s.DelayDatabaseSyncs(sync) },
		})
	}
	five := all[len(all)-1]
	five.Name, five.Doc, five.servers = five.Name+"-five", five.Doc+", five servers", 5
	all = append(all, five,
		Fault{Name: "pause", Doc: "the disk stands still for 6 s", inject: pauseDatabase, Lasts: databasePause},
		Fault{Name: "outage", Doc: "the database is down for 20 s", inject: crashDatabase, Lasts: databaseOutage},
		Fault{Name: "thin-link", Doc: "one server has 256 kbit/s", inject: thinLink, Large: true},
	)
	for i := range all {
		all[i].distance, all[i].slowDisk = 2*time.Millisecond, true
	}
	return all
}

const databasePause, databaseOutage = 6 * time.Second, 20 * time.Second

func pauseDatabase(ctx context.Context, s *Server) error {
	if err := s.DelayDatabaseSyncs(time.Hour); err != nil {
		return err
	}
	Sleep(ctx, databasePause)
	return s.DelayDatabaseSyncs(0)
}

// crashDatabase first stops the disk for a moment, so that the crash meets a commit.
func crashDatabase(ctx context.Context, s *Server) error {
	if err := s.DelayDatabaseSyncs(time.Hour); err != nil {
		return err
	}
	Sleep(ctx, time.Second)
	if err := s.pg.Kill(); err != nil {
		return err
	}
	if err := s.DelayDatabaseSyncs(0); err != nil {
		return err
	}
	Sleep(ctx, databaseOutage-time.Second)
	return s.pg.Start()
}

// slowSyncs is preloaded into PostgreSQL. strace would slow down all other system calls too.
const slowSyncs = `
#include <stdio.h>
#include <time.h>
#include <unistd.h>

static long now(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static long delay(void) {
	char text[32] = "";
	long ms = 0;
	if (readlink(DELAY, text, sizeof text - 1) > 0) sscanf(text, "%ld", &ms);
	return ms;
}

int fsync(int file) {
	for (long began = now(), left; (left = began + delay() - now()) > 0;) usleep(1000 * (left < 50 ? left : 50));
	return 0;
}

int fdatasync(int file) { return fsync(file); }
`

// delayLink is a symbolic link whose target is the time of a sync in milliseconds.
const delayLink = "sync-delay"

// replaceSyncs makes DelayDatabaseSyncs decide how long the syncs of db take, instead of the disk.
func replaceSyncs(db *launch.Postgres) error {
	library := db.Path("slowsyncs.so")
	cc := exec.Command("cc", "-shared", "-fPIC", fmt.Sprintf("-DDELAY=%q", db.Path(delayLink)), "-o", library, "-xc", "-")
	cc.Stdin = strings.NewReader(slowSyncs)
	db.Env = append(os.Environ(), "LD_PRELOAD="+library)
	return launch.Run(cc)
}

// DelayDatabaseSyncs sets the time of each sync, in whole milliseconds. It also affects a sync in flight.
func (s *Server) DelayDatabaseSyncs(delay time.Duration) error {
	next := filepath.Join(s.Dir, delayLink)
	if err := os.Symlink(fmt.Sprint(delay.Milliseconds()), next); err != nil {
		return err
	}
	return os.Rename(next, s.database.Path(delayLink))
}
