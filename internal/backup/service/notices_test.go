package service

import (
	"testing"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/system"
)

func TestNoticesOfPod(t *testing.T) {
	pod, host := lineage.Writer{Place: "/data"}, lineage.Here(system.Host{}, "host", "", "/data")
	for name, c := range map[string]struct {
		writer  lineage.Writer
		stopped bool
		open    []notice.Notice
		want    int
	}{
		"after a normal stop":         {pod, true, nil, 0},
		"after a crash":               {pod, false, nil, 1},
		"an earlier crash":            {pod, true, []notice.Notice{{Kind: notice.OwnRestore}}, 1},
		"a host may have run offline": {host, true, nil, 1},
	} {
		before := lineage.Record{Seq: 1, Series: "a", Writer: c.writer, Notices: c.open}
		f := &found{claim: continuous.Claim{Stopped: c.stopped}}
		f.Records = lineage.Records{before}
		if got := (&Service{writer: c.writer}).notices(f, choice{Source: restore.Source{Source: new(continuous.Source), Origin: before}}); len(got) != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
