package continuous

import (
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// Users do not raise the revision, so the advised revision must include those that followed it.
func TestAdvisedRevisionKeepsUsers(t *testing.T) {
	s, m := filled(t)
	revision, _ := s.Store.Revision()
	_, err := s.Store.ChangeAuth(t.Context(), func(a *auth.State) ([]eventlog.Record, error) { return a.AddUser("root", nil, true) })
	testaid.Must(t, err)
	testaid.Must(t, s.flush())
	want := s.live()
	s.expect(Query{Revision: revision}, want)
	s.put("later", "")
	testaid.Must(t, s.flush())
	s.expect(Query{Revision: revision}, want)
	logs := m.names("-log-")
	m.objects[logs[len(logs)-1]] = nil
	s.expect(Query{Revision: revision}, want)
}

func TestUndatedChangeOfUsersWarns(t *testing.T) {
	s, m := filled(t)
	at := s.Now()
	s.clock.Add(60)
	_, err := s.Store.ChangeAuth(t.Context(), func(a *auth.State) ([]eventlog.Record, error) { return a.AddUser("root", nil, true) })
	testaid.Must(t, err)
	s.Tap.release(s.Store.Position() + 1) // as a restart does
	testaid.Must(t, s.flush())
	b, err := Open(t.Context(), m, s.Keys)
	testaid.Must(t, err)
	for at, want := range map[time.Time]bool{at: true, s.Now(): false} {
		src, err := b.Read(t.Context(), Query{At: at, Aside: s.Aside})
		testaid.Must(t, err)
		if strings.Contains(strings.Join(src.Warnings, " "), "users or roles") != want {
			t.Errorf("at %s: got the warnings %q", at, src.Warnings)
		}
		testaid.Must(t, src.Close())
	}
}

func TestSharedDataWarnsOfEmptyLocation(t *testing.T) {
	s := newServer(t, newMemBucket(), "a")
	logger, hook := test.NewNullLogger()
	s.Shared, s.Options.Log = true, logrus.NewEntry(logger)
	s.put("a", "1")
	testaid.Must(t, s.flush())
	if first := hook.AllEntries()[0]; first.Level != logrus.WarnLevel || !strings.Contains(first.Message, "mount its volume") {
		t.Errorf("got %q", first.Message)
	}
}

func TestClusterIsAdvisedToRestore(t *testing.T) {
	_, m := filled(t)
	s := newServer(t, m, "empty")
	s.Shared = true
	expectError(t, s.flush(), "stop all servers and run keelson restore")
}

func TestRunningServerAdvisesNoRestore(t *testing.T) {
	s, m := filled(t)
	m.objects[m.names("-log-")[0]] = nil
	s.clock.Add(day)
	err := s.keeper.round(t.Context())
	if expectError(t, err, "test restore"); testaid.Says(t, err.Error(), "--revision") {
		t.Error(err)
	}
	s.expect(Query{}, s.live())
}

func TestWindowEndsBeforeDamagedTip(t *testing.T) {
	s, m := filled(t)
	m.objects[m.names("-log-")[2]] = nil
	b, err := Open(t.Context(), m, s.Keys)
	testaid.Must(t, err)
	all, err := b.Timelines(t.Context())
	testaid.Must(t, err)
	if revision, _ := s.Store.Revision(); all[0].Newest.Revision != revision-1 || all[0].Problem == "" {
		t.Errorf("got %+v, want a problem and revision %d", all[0], revision-1)
	}
}
