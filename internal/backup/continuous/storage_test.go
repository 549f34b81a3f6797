package continuous

import (
	"context"
	"maps"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
)

// hooked is a Bucket that calls before with the name of each object that is read or created.
type hooked struct {
	objstore.Bucket
	before func(name string, size int) error
}

func (h *hooked) Create(ctx context.Context, name string, data []byte) error {
	if err := h.before(name, len(data)); err != nil {
		return err
	}
	return h.Bucket.Create(ctx, name, data)
}

func (h *hooked) Get(ctx context.Context, name string) ([]byte, error) {
	if err := h.before(name, 0); err != nil {
		return nil, err
	}
	return h.Bucket.Get(ctx, name)
}

func TestLagGrowsWhileAuditHangs(t *testing.T) {
	h := &hooked{newMemBucket(), func(string, int) error { return nil }}
	s := newServer(t, h, "a")
	s.sync()
	h.before = func(name string, _ int) error {
		if s.Metrics.oldest.Load() == nil {
			t.Errorf("the lag stays 0 while %s is read", name)
		}
		return nil
	}
	s.local = true
	testaid.Must(t, s.flush())
	s.local, s.audited = false, time.Time{}
	testaid.Must(t, s.flush())
	if s.Metrics.oldest.Load() != nil {
		t.Error("an idle server lags")
	}
}

func TestHungCallIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports := make(chan struct{}, 2)
		for _, wait := range []time.Duration{time.Second, time.Hour} {
			slow := &hooked{newMemBucket(), func(string, int) error { time.Sleep(wait); return nil }}
			testaid.Must(t, counted{slow, NewMetrics(nil), func() { reports <- struct{}{} }}.Create(t.Context(), "a", nil))
		}
		if len(reports) != 1 {
			t.Errorf("%d reports", len(reports))
		}
	})
}

// withExpiredCopies returns a server with four full copies, of which two expire with a shorter retention.
func withExpiredCopies(t *testing.T) (*server, *hooked, *memBucket) {
	m := newMemBucket()
	h := &hooked{m, func(string, int) error { return nil }}
	s := newServer(t, h, "a")
	s.Retention = 1000 * time.Hour
	for range 4 {
		s.clock.Add(86400)
		s.put("a", "")
		s.sync()
	}
	s.Retention = time.Hour
	return s, h, m
}

func TestFullStorageIsFreedWithoutClaim(t *testing.T) {
	s, h, m := withExpiredCopies(t)
	before := maps.Clone(m.objects)
	h.before = func(_ string, size int) error {
		if size > 0 && len(m.objects) >= len(before) {
			return syscall.ENOSPC
		}
		return nil
	}
	other := newServer(t, h, "other")
	other.clock.Store(s.clock.Load() + 1e6)
	if expectError(t, other.flush(), "NOT backed up"); len(m.objects) != len(before) {
		t.Fatal("a server with other data has removed objects")
	}
	s.restart(s.Options)
	s.put("b", "")
	expectError(t, s.flush(), "no space")
	testaid.Must(t, s.flush())
	s.expect(Query{}, s.live())
}

func TestFullCopyThatDoesNotFit(t *testing.T) {
	s, h, m := withExpiredCopies(t)
	h.before = func(name string, size int) error {
		if size > 0 && strings.Contains(name, "-full-") && !strings.Contains(name, ".") {
			return syscall.EDQUOT
		}
		return nil
	}
	s.clock.Add(86400)
	expectError(t, s.keeper.round(t.Context()), "quota")
	if parts := m.names("-p1.0"); len(parts) != 2 {
		t.Errorf("want the parts of the two newest complete copies, got %q", parts)
	}
	s.expect(Query{}, s.live())
}
