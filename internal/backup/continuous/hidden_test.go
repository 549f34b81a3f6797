package continuous

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// hiding is a Bucket that omits objects from listings, and fails to read them unless err is nil.
type hiding struct {
	objstore.Bucket
	part string // of their names, which end with $
	err  error
}

func (h hiding) Sizes(ctx context.Context) (map[string]int64, error) {
	sizes, err := h.Bucket.Sizes(ctx)
	maps.DeleteFunc(sizes, func(name string, _ int64) bool { return strings.Contains(name+"$", h.part) })
	return sizes, err
}

func (h hiding) Get(ctx context.Context, name string) ([]byte, error) {
	data, err := h.Bucket.Get(ctx, name)
	if err == nil && strings.Contains(name+"$", h.part) {
		err = h.err
	}
	return data, err
}

func TestUnlistedObjectsAreNoticed(t *testing.T) {
	s, m := filled(t)
	_, two := takenOver(t)
	for _, h := range []hiding{{m, "", errInjected}, {m, "", nil}, {m, "-log-", errInjected}, {two, "00000002", errInjected}} {
		if _, err := read(t, h, s.Keys, Query{}); !errors.Is(err, errHidden) {
			t.Errorf("without %q: %v", h.part, err)
		}
	}
}

func TestDenialDoesNotProveEmptiness(t *testing.T) {
	for _, readable := range []bool{false, true} {
		m := newMemBucket()
		denying := &hooked{m, func(name string, size int) error {
			if size == 0 && (!readable || m.objects[name] == nil) {
				return fmt.Errorf("%w, or %w", fs.ErrNotExist, fs.ErrPermission)
			}
			return nil
		}}
		if err := ConfirmEmpty(t.Context(), denying); readable && err != nil || !readable && !errors.Is(err, errHidden) {
			t.Errorf("readable %t: %v", readable, err)
		}
	}
}

// While a manifest is absent, the rest of its copy and the log after it stay, until they expire.
func TestCopyOutlastsAbsentManifest(t *testing.T) {
	for _, kind := range []string{"unreadable", "unlisted", "moved", "moved and unproven"} {
		s, m := filled(t)
		s.Retention = 100 * time.Hour
		revision, manifest := s.put("a", ""), m.names("-full-")[0]
		for range 2 {
			s.put("b", "")
			s.clock.Add(day)
			s.sync()
		}
		data, opt := m.objects[manifest], s.Options
		switch kind {
		case "unreadable":
			opt.Bucket = hiding{m, manifest + "$", errInjected}
		case "unlisted":
			opt.Bucket = hiding{m, manifest + "$", nil}
		case "moved":
			delete(m.objects, manifest)
			if problem := status(t, m)[0].Problem; !strings.Contains(problem, manifest+": it is missing") {
				t.Errorf("got the problem %q", problem)
			}
		default:
			delete(m.objects, manifest)
			delete(m.objects, manifest+provenSuffix)
		}
		s.restart(opt)
		s.clock.Add(day)
		s.sync()
		opt.Bucket, m.objects[manifest] = m, data
		s.restart(opt)
		s.expect(Query{Revision: revision}, s.states[revision])

		delete(m.objects, manifest)
		for range 3 {
			s.clock.Add(day)
			s.sync()
		}
		if left := m.names(manifest); len(left) > 0 {
			t.Errorf("%s: %q never expire", kind, left)
		}
	}
}

func TestUnlistedBackupHasNotVanished(t *testing.T) {
	s, m := filled(t)
	opt := s.Options
	opt.Bucket = hiding{m, "", nil}
	again := NewShipper(opt)
	again.known = true
	if err := again.attach(t.Context()); !errors.Is(err, errHidden) || m.objects[vanishedName] != nil {
		t.Errorf("got %v and the objects %v", err, m.names(""))
	}
}

// The name of a merged object cannot be guessed, so only a later object can reveal its absence.
func TestUnlistedMergeIsNoticed(t *testing.T) {
	s, m := filled(t)
	s.sync()
	for _, name := range append(m.names("-merged-"), m.names("-log-")...) {
		if src, err := read(t, hiding{m, name, errInjected}, s.Keys, Query{}); err == nil {
			t.Errorf("without %s, the backup restores\n%s", name, dump(t, src))
		}
	}
}
