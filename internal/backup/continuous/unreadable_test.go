package continuous

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// rotten returns a bucket that lists the named objects, but cannot read them.
func rotten(m *memBucket, names ...string) objstore.Bucket {
	return &hooked{m, func(name string, size int) error {
		for _, n := range names {
			if n == name && size == 0 {
				return errInjected
			}
		}
		return nil
	}}
}

func (s *server) restartOn(bucket objstore.Bucket) {
	opt := s.Options
	opt.Bucket = bucket
	s.restart(opt)
}

// A restore gives the newest state, or names the object and a revision that works.
func TestRestoreWithUnreadableObject(t *testing.T) {
	s, m := filled(t)
	s.clock.Add(day)
	s.sync()
	s.put("a", "")
	testaid.Must(t, s.flush())
	advice := regexp.MustCompile(`--timeline=1 --revision=(\d+)`)
	needed := slices.Max(m.names("-log-")) // the others precede the newest full copy
	for _, name := range m.names("") {
		s.restartOn(rotten(m, name))
		_, err := read(t, s.Bucket, s.Keys, Query{})
		if name != needed {
			s.expect(Query{}, s.live())
			continue
		}
		expectError(t, err, name+" cannot be read")
		expectError(t, err, "--revision=")
		revision, _ := strconv.ParseInt(advice.FindStringSubmatch(err.Error())[1], 10, 64)
		s.expect(Query{Timeline: 1, Revision: revision}, s.states[revision])
	}
}

func TestServerOutlivesUnreadableObject(t *testing.T) {
	_, m := filled(t)
	for i := range m.names("") {
		for _, restart := range []bool{false, true} {
			s, m := filled(t)
			name := m.names("")[i]
			k, bucket := s.keeper, rotten(m, name)
			if k.Bucket, k.intact, k.local = bucket, nil, true; restart {
				s.restartOn(bucket)
			}
			s.put("a", "")
			testaid.Must(t, s.flush())
			_ = s.keeper.round(t.Context()) // the proof may need the object
			if strings.HasSuffix(name, ".0") {
				s.clock.Add(day) // only a proof reads the parts
				expectError(t, s.keeper.round(t.Context()), name+" cannot be read")
			}
			s.expect(Query{}, s.live())
			if m.objects[name] == nil && !strings.HasPrefix(name, "pending") {
				t.Errorf("%s was deleted", name)
			}
		}
	}
}

func TestUnreadableManifestOfEarlierTimeline(t *testing.T) {
	_, m := takenOver(t)
	name := m.names("t00000001-full-")[0]
	b, err := Open(t.Context(), rotten(m, name), agekey.Keys{})
	testaid.Must(t, err)
	_, err = b.RaisedRevision(t.Context(), 0, true)
	testaid.Must(t, err)
	if all, err := b.Status(t.Context()); err != nil || !strings.Contains(all[0].Problem, name) || all[1].Problem != "" {
		t.Errorf("%+v, %v", all, err)
	}
}

// The timeline's object may name a parent state, so the previous timeline is no substitute.
func TestUnreadableTimelineIsNotSkipped(t *testing.T) {
	s, m := filled(t)
	next := newServer(t, m, "a")
	next.put("b", "")
	testaid.Must(t, next.flush())
	_, err := read(t, rotten(m, "timeline-00000002"), s.Keys, Query{})
	expectError(t, err, "select it with --timeline")
}

func TestOutageIsNotDamage(t *testing.T) {
	s, m := filled(t)
	failures := 0
	for _, bucket := range []objstore.Bucket{rotten(m, m.names("")...), &hooked{m, func(name string, _ int) error {
		if strings.Contains(name, "-log-") && failures < 2 {
			failures++
			return errInjected
		}
		return nil
	}}} {
		s.restartOn(bucket)
		_ = s.flush()
		if timelines := m.names("timeline-"); len(timelines) != 1 {
			t.Errorf("got %q", timelines)
		}
	}
}

func TestUnreadableObjectsKeepGuards(t *testing.T) {
	s, m := filled(t)
	id, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	s.Keys, err = agekey.Load(id.Recipient().String(), "")
	testaid.Must(t, err)
	s.restart(s.Options)
	s.sync()
	s.Keys = agekey.Keys{}
	for _, names := range [][]string{m.names("-w2-")[:1], m.names("-w2-")} {
		s.restartOn(rotten(m, names...))
		if s.flush() == nil {
			t.Errorf("ships unencrypted without %q", names)
		}
	}

	s, m = takenOver(t)
	s.Bucket, s.local = rotten(m, fmt.Sprintf(writerName, 1)), true
	expectError(t, s.flush(), "has taken over")
}
