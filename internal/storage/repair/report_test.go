package repair_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/storage/repair"
)

func TestUnknownLossAdvisesAReviewOfUsers(t *testing.T) {
	t.Parallel()
	for raised, want := range map[int64]bool{0: false, 1000: true} {
		r := repair.Report{Found: []string{"damage"}, Raised: raised, Result: &check.Report{AuthEnabled: true}}
		if strings.Contains(r.String(), "review all users and roles") != want {
			t.Errorf("raised to %d:\n%s", raised, &r)
		}
	}
}

func TestZeroedWALIsNotCalledMissing(t *testing.T) {
	t.Parallel()
	dir := killed(t, 8)
	data := read(t, dir, wal)
	clear(data[:4096])
	write(t, dir, wal, data)
	contains(t, succeeds(t, "repair", "--dry-run", "--data-dir="+dir), "the write-ahead log is missing or empty, or begins with zeros")
}
