package continuous

import (
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// repair runs a round, whose test restore may meet the damage.
func (s *server) repair() {
	s.Helper()
	testaid.Must(s.T, s.flush())
	if err := s.keeper.round(s.Context()); err != nil && !errors.Is(err, errDamaged) {
		s.Fatal(err)
	}
}

func TestCutObjectIsReportedAndRepaired(t *testing.T) {
	for _, part := range []string{"-p1.0", "-merged-"} {
		for _, size := range []int{0, 100} {
			for _, restart := range []bool{false, true} {
				s, m := filled(t)
				names := m.names(part)
				name := names[len(names)-1]
				m.objects[name] = m.objects[name][:size]
				if status(t, m)[0].Problem == "" {
					t.Errorf("the status accepts %s with %d bytes", name, size)
				}
				if restart {
					s.restart(s.Options)
				}
				s.repair()
				s.expect(Query{}, s.live())
			}
		}
	}
}

// After a repair, the status still shows the damage, and the later history can be read.
func TestDamageBeforeTheNewestCopy(t *testing.T) {
	for _, part := range []string{"-full-", "-log-"} {
		s, m := filled(t)
		m.objects[m.names(part)[0]] = nil
		s.repair()
		if status(t, m)[0].Problem == "" {
			t.Errorf("the status accepts an empty %s object", part)
		}
		revision := s.put("later", "")
		testaid.Must(t, s.flush())
		src, err := read(t, m, s.Keys, Query{History: true})
		testaid.Must(t, err)
		if state := src.State(); state.Revision != revision || state.Compacted != revision-1 || len(src.Warnings) != 1 {
			t.Errorf("%s: got %+v with the warnings %q", part, state, src.Warnings)
		}
		testaid.Must(t, src.Close())
		_, err = read(t, m, s.Keys, Query{History: true, Since: Moment{Revision: 2}})
		if expectError(t, err, "the history is intact from revision 8"); testaid.Says(t, err.Error(), "keelson restore") {
			t.Errorf("the advice discards intact changes: %v", err)
		}
	}
}
