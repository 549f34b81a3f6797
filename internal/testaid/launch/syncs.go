package launch

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// slowSyncs is preloaded into PostgreSQL. strace would slow down all other system calls too.
const slowSyncs = `
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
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

#ifndef SYNCED
int fdatasync(int file) { return fsync(file); }
#else
enum { PAGE = 8192 };

// used returns the length of a WAL segment without the zeros at its end. Each used page begins with a magic number.
static long used(int file) {
	char page[PAGE];
	long low = 0, high = lseek(file, 0, SEEK_END) / PAGE, n;
	while (high - low > 1) {
		long middle = (low + high) / 2;
		if (pread(file, page, 2, middle * PAGE) != 2) abort();
		*(page[0] || page[1] ? &low : &high) = middle;
	}
	if ((n = pread(file, page, PAGE, low * PAGE)) != PAGE) abort();
	while (n > 0 && !page[n - 1]) n--;
	return low * PAGE + n;
}

// PostgreSQL uses fdatasync only for the WAL, and holds a lock that keeps other writers out.
int fdatasync(int file) {
	char link[32], path[PATH_MAX + 32] = "";
	sprintf(link, "/proc/self/fd/%d", file);
	if (readlink(link, path, PATH_MAX) < 0) abort();
	sprintf(path + strlen(path), ":%ld", used(file));
	fsync(file);
	unlink(SYNCED ".new");
	return symlink(path, SYNCED ".new") || rename(SYNCED ".new", SYNCED) ? -1 : 0;
}
#endif
`

// Symbolic links in the server's directory connect it with the library.
const (
	delayLink  = "sync-delay" // the time of a sync in milliseconds
	syncedLink = "synced"     // the segment and the length of the WAL at its last sync
)

// ReplaceSyncs lets DelaySyncs decide how long the server's syncs take, instead of the disk. With record, CutPower works.
// It needs a C compiler, and takes effect at the next start.
func (p *Postgres) ReplaceSyncs(record bool) error {
	library := p.Path("slowsyncs.so")
	cc := exec.Command("cc", "-shared", "-fPIC", fmt.Sprintf("-DDELAY=%q", p.Path(delayLink)), "-o", library, "-xc", "-")
	cc.Stdin = strings.NewReader(slowSyncs)
	if record {
		cc.Args = append(cc.Args, fmt.Sprintf("-DSYNCED=%q", p.Path(syncedLink)))
		// A new segment must consist of zeros.
		p.Settings = append(p.Settings, "wal_sync_method=fdatasync", "wal_recycle=off")
	}
	p.Env = append(os.Environ(), "LD_PRELOAD="+library)
	return Run(cc)
}

// DelaySyncs sets the time of each sync, in whole milliseconds. It also affects a sync in flight.
func (p *Postgres) DelaySyncs(delay time.Duration) error {
	next := p.Path(delayLink + ".new")
	if err := os.Symlink(fmt.Sprint(delay.Milliseconds()), next); err != nil {
		return err
	}
	return os.Rename(next, p.Path(delayLink))
}

// CutPower kills the server, and discards the WAL that it has written since its last completed sync.
func (p *Postgres) CutPower() error {
	if err := p.Kill(); err != nil {
		return err
	}
	synced, err := os.Readlink(p.Path(syncedLink))
	if err != nil {
		return err
	}
	last, number, _ := strings.Cut(synced, ":")
	length, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return err
	}
	segments, _ := filepath.Glob(filepath.Join(filepath.Dir(last), strings.Repeat("[0-9A-F]", 24))) // the pattern is valid
	for _, segment := range segments {
		switch {
		case segment == last:
			err = zeroFrom(segment, length)
		case segment > last:
			err = os.Remove(segment)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func zeroFrom(file string, offset int64) error {
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	if err := os.Truncate(file, offset); err != nil {
		return err
	}
	return os.Truncate(file, info.Size())
}
