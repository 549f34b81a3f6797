package startup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestReleasedCrashes reads the record of a crash loop, as release 0a3d92f3 writes it.
func TestReleasedCrashes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "crashes")
	var dir syscall.Stat_t
	testaid.Must(t, syscall.Stat(filepath.Dir(path), &dir))
	stored := fmt.Sprintf(`{"count":3,"within":60000000000,"failure":"the disk has failed","directory":%d}`, dir.Ino)
	testaid.Must(t, os.WriteFile(path, []byte(stored+strings.Repeat("\n", 512-len(stored))), 0o600))
	run, err := BeginRun(system.Host{}, path, path)
	testaid.Must(t, err)
	defer run.End(nil)
	want := Crashes{Count: 3, Within: time.Minute, Failure: "the disk has failed"}
	if got, looping := run.Loop(); !looping || got != want {
		t.Errorf("got %+v, %t; want %+v", got, looping, want)
	}
}
