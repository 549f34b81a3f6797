package continuous

import (
	"maps"
	"testing"
)

// Status reports a problem whenever a lost or emptied object makes a restore fail.
func TestStatusAgreesWithRestore(t *testing.T) {
	s, m := filled(t)
	check := func(what string) {
		b, err := Open(t.Context(), m, s.Keys)
		must(t, err)
		all, err := b.Status(t.Context())
		must(t, err)
		if _, err = read(t, m, s.Keys, Query{}); (err != nil) != (all[0].Problem != "") {
			t.Errorf("%s: the restore gives %v, and the status %q", what, err, all[0].Problem)
		}
	}
	check("intact")
	intact := m.objects
	for _, name := range m.names("t0") {
		m.objects = maps.Clone(intact)
		m.objects[name] = nil
		check(name + " is empty")
		delete(m.objects, name)
		check(name + " is missing")
	}
}

func TestLostChangesAreNoEmptyStore(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	s.sync()
	s.expect(Query{}, s.live())
	s.put("a", "")
	must(t, s.flush())
	delete(m.objects, m.names("-log-")[0])
	_, err := read(t, m, s.Keys, Query{})
	expectError(t, err, "all its changes are missing")
	b, err := Open(t.Context(), m, s.Keys)
	must(t, err)
	if all, err := b.Status(t.Context()); err != nil || all[0].Problem == "" {
		t.Errorf("%+v, %v", all, err)
	}
}
