package launch

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/keelson-io/keelson/internal/testaid"
)

// recorder is a test that only records its errors.
type recorder struct {
	testing.TB
	errors chan string
}

func (r recorder) Error(args ...any) { r.errors <- fmt.Sprint(args...) }

// TestCrash: a crash fails the test with the exit status and the log, and End does not.
func TestCrash(t *testing.T) {
	r, dir := recorder{t, make(chan string, 2)}, t.TempDir()
	s, err := NewServer(dir, filepath.Join(dir, "log"))
	testaid.Must(t, err)
	s.OnCrash(FailTest(r))
	ready := func(context.Context) error { return nil }
	testaid.Must(t, s.Run(exec.Command("sleep", "600"), Patience, ready))
	testaid.Must(t, s.End(syscall.SIGTERM))
	testaid.Must(t, s.Run(exec.Command("sh", "-c", "echo last words; exit 3"), Patience, ready))
	testaid.Eventually(t, "the test fails", func() bool { return len(r.errors) > 0 })
	if got := <-r.errors; !strings.Contains(got, "exit status 3") || !strings.Contains(got, "last words") {
		t.Error(got)
	}
}

func TestHangAfterCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer func() {
			if got := fmt.Sprint(recover()); !strings.Contains(got, "the crash") {
				t.Errorf("the panic is %s", got)
			}
		}()
		FailTest(recorder{t, make(chan string, 1)})(errors.New("the crash"))
	})
}
