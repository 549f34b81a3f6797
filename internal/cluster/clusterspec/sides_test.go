package clusterspec

import (
	"strings"
	"testing"
	"time"
)

func TestWrites(t *testing.T) {
	first := &Recovery{Time: time.Unix(1, 0), From: 10, To: 1000}
	rival := &Recovery{Time: time.Unix(2, 0), From: 15, To: 1005}
	later := &Recovery{Time: time.Unix(3, 0), From: 1020, To: 2000}
	spared := &Recovery{From: 10, To: 1000, Spared: []uint64{2}}
	side := func(name string, revision int64, r *Recovery) Side {
		return Side{Name: name, Revision: revision, Recovery: r}
	}
	for _, tt := range []struct {
		a, b Side
		want string
	}{
		{side("a", 1003, first), side("b", 17, nil), "3 writes since then that b lacks. The data of b has 7 writes after"},
		{side("a", 2e9, first), side("b", 11, nil), "an unknown number of writes since then that b lacks. The data of b has 1 write"},
		{side("a", 1003, spared), Side{Name: "b", Member: 2, Revision: 2e9}, "b has an unknown number of writes after"},
		{side("a", 1000, first), side("b", 10, nil), "b is at revision 10, and may have other writes"},
		{side("a", 1001, first), side("b", 0, nil), "1 write since then that b lacks. The data of b is at an unknown revision"},
		{side("a", 1030, first), side("b", 2002, later), "2 writes since then that a lacks. The data of a has 10 writes after"},
		{side("a", 1030, first), side("b", 1006, rival), "a is at revision 1030, and may have other writes"},
		{side("a", 1030, first), side("b", 1020, nil), "is at revision 10"}, // a member that was removed after the recovery
	} {
		for _, got := range []string{Writes(tt.a, tt.b), Writes(tt.b, tt.a)} {
			if !strings.Contains(got, tt.want) {
				t.Errorf("%q lacks %q", got, tt.want)
			}
		}
	}
}
