package continuous

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// unverified returns a backup whose newest merged object could not be read back, so it has its pieces.
func unverified(t *testing.T) (s *server, m *memBucket, merged string, pieces []string) {
	s, m = filled(t)
	before := m.names("-merged-")
	s.Bucket = &hooked{m, func(name string, size int) error {
		if strings.Contains(name, "-merged-") && size == 0 && !slices.Contains(before, name) {
			return errInjected
		}
		return nil
	}}
	expectError(t, s.keeper.round(t.Context()), errInjected.Error())
	s.Bucket = m
	merged = m.names("-merged-")[len(before)]
	for _, name := range m.names("-log-") {
		if name[len(name)-16:] <= merged[len(merged)-16:] {
			pieces = append(pieces, name)
		}
	}
	if len(pieces) < 2 {
		t.Fatalf("got %q", m.names(""))
	}
	return s, m, merged, pieces
}

// eachDamage calls fn with each kind of damage to the merged object of unverified.
func eachDamage(t *testing.T, fn func(t *testing.T, s *server, m *memBucket, pieces []string)) {
	_, other, _, _ := unverified(t)
	for _, kind := range []string{"empty", "truncated", "first frame only", "foreign", "unreadable"} {
		t.Run(kind, func(t *testing.T) {
			s, m, merged, pieces := unverified(t)
			switch data := m.objects[merged]; kind {
			case "empty":
				m.objects[merged] = nil
			case "truncated":
				m.objects[merged] = data[:len(data)-9]
			case "first frame only":
				m.objects[merged] = m.objects[pieces[0]]
			case "foreign":
				m.objects[merged] = other.objects[merged]
			default:
				s.Bucket = rotten(m, merged)
			}
			fn(t, s, m, pieces)
		})
	}
}

func TestPiecesOutlastDamagedMerge(t *testing.T) {
	eachDamage(t, func(t *testing.T, s *server, m *memBucket, pieces []string) {
		for days := range 5 {
			s.put("a", "")
			testaid.Must(t, s.flush())
			_ = s.keeper.round(t.Context()) // may report the damage
			for _, name := range pieces {
				if kept := m.objects[name] != nil; days == 0 && !kept || days == 4 && kept {
					t.Fatalf("after %d days, %s exists: %t", days, name, kept)
				}
			}
			s.clock.Add(day)
		}
	})
}

func TestPiecesGoAfterVerification(t *testing.T) {
	s, m, _, pieces := unverified(t)
	if s.sync(); m.objects[pieces[0]] != nil {
		t.Errorf("got %q", m.names(""))
	}
	s.expect(Query{}, s.live())
}

func TestPiecesStandInForDamagedMerge(t *testing.T) {
	eachDamage(t, func(t *testing.T, s *server, _ *memBucket, _ []string) {
		s.expect(Query{}, s.live())
		revision, _ := s.Store.Revision()
		if got := status(t, s.Bucket)[0]; got.Newest.Revision != revision || got.Problem != "" {
			t.Errorf("got %+v", got)
		}
	})
}

func TestSomePiecesOfDamagedMerge(t *testing.T) {
	s, m, merged, pieces := unverified(t)
	intact := maps.Clone(m.objects)
	m.objects[merged] = intact[merged][:len(intact[merged])-9]
	delete(m.objects, pieces[0]) // the merged object still has it
	s.expect(Query{}, s.live())

	m.objects = intact
	m.objects[merged] = nil
	delete(m.objects, pieces[1])
	_, err := read(t, m, s.Keys, Query{})
	expectError(t, err, "--revision=6")
	s.expect(Query{Revision: 6}, s.states[6])
}
