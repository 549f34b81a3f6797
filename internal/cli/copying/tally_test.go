package copying

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// People shrink kine's table by deleting rows, so any version of a key may be missing.
func TestTallyOfIncompleteHistory(t *testing.T) {
	count := newTally(nil)
	for i, r := range []eventlog.Record{
		{Kind: eventlog.KindDelete, Key: []byte("a")},
		{Kind: eventlog.KindPut, Key: []byte("b"), Version: 2},
		{Kind: eventlog.KindPut, Key: []byte("c"), Version: 1},
		{Kind: eventlog.KindPut, Key: []byte("c"), Version: 1},
		{Kind: eventlog.KindPut, Key: []byte("d"), Version: 2},
		{Kind: eventlog.KindDelete, Key: []byte("d")},
	} {
		r.Revision.Main = int64(i + 2)
		if err := count.Add(t.Context(), &r); err != nil {
			t.Fatal(err)
		}
	}
	if count.Keys != 2 {
		t.Errorf("%d keys, want 2", count.Keys)
	}
}

func TestWarnOfQuota(t *testing.T) {
	for _, c := range []struct {
		bytes, versions, quota int64
		want                   string
	}{
		{100 << 20, 1000, 0, ""},
		{2200 << 20, 2200, 0, "--quota-backend-bytes=7GiB"},
		{100 << 20, 30 << 20, 0, "--quota-backend-bytes=6GiB"},
		{2200 << 20, 2200, 7 << 30, ""},
		{2200 << 20, 2200, -1, ""},
	} {
		var out strings.Builder
		cmd := new(cobra.Command)
		cmd.SetErr(&out)
		WarnOfQuota(cmd, &Tally{bytes: c.bytes, Versions: c.versions}, c.quota)
		if got := out.String(); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
