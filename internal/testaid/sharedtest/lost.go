package sharedtest

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// lost: an instance that has seen data which the database has lost must fail. After that,
// revisions continue above all that it has seen.
func (s *Suite[L]) lost(t *testing.T) {
	for name, notice := range map[string]func(L) error{
		"Head": func(log L) error {
			_, err := log.Head(context.Background())
			return err
		},
		"Append": func(log L) error {
			b := Put(eventlog.Head{Position: 5, Seq: 5, Revision: 5}, "z")
			return log.Append(context.Background(), &b)
		},
	} {
		t.Run(name, func(t *testing.T) { s.testLost(t, notice) })
	}
	t.Run("Compact", func(t *testing.T) {
		log, head := s.Opened(t, t.Name()), eventlog.Head{}
		for range 5 {
			AppendPut(t, log, &head, "a")
		}
		s.Server.FallBack(t, t.Name(), 3)
		if err := log.Compact(t.Context(), []int64{3}); !errors.Is(err, s.ErrLost) {
			t.Errorf("deleting a version that is current again: %v, want ErrLost", err)
		}
	})
	t.Run("overwritten", func(t *testing.T) {
		s.testLost(t, func(log L) error {
			other, head := s.Opened(t, t.Name()), eventlog.Head{Position: 3, Seq: 3, Revision: 3}
			for range 3 { // the last one is at a position that is new to log
				AppendPut(t, other, &head, "other")
			}
			if _, err := log.Head(context.Background()); err != nil {
				return err
			}
			_, err := log.Tail(context.Background(), 5, 10)
			return err
		})
	})
	t.Run("overwritten, by Values", func(t *testing.T) {
		s.testLost(t, func(log L) error {
			other, head := s.Opened(t, t.Name()), eventlog.Head{Position: 3, Seq: 3, Revision: 3}
			for range 3 {
				AppendPut(t, other, &head, "other")
			}
			values, err := log.Values(context.Background(), []int64{5, 1}, nil)
			if err == nil {
				t.Errorf("Values of another past: %q", values)
			}
			return err
		})
	})
	t.Run("overwritten in place", func(t *testing.T) {
		s.testLost(t, func(log L) error {
			other, head := s.Opened(t, t.Name()), eventlog.Head{Position: 3, Seq: 3, Revision: 3}
			for range 2 {
				AppendPut(t, other, &head, "other")
			}
			_, err := log.Head(context.Background())
			return err
		})
	})
}

func (s *Suite[L]) testLost(t *testing.T, notice func(L) error) {
	log, behind := s.Opened(t, t.Name()), s.Opened(t, t.Name())
	head := eventlog.Head{}
	for range 5 {
		AppendPut(t, log, &head, "a")
	}
	s.Server.FallBack(t, t.Name(), 3)
	if err := notice(log); !errors.Is(err, s.ErrLost) || !errors.Is(err, eventlog.ErrFailed) {
		t.Fatalf("after commits were lost: %v, want ErrLost, which is ErrFailed", err)
	}
	select {
	case <-log.Failed():
	default:
		t.Error("Failed is not closed")
	}
	if _, err := behind.Head(context.Background()); !errors.Is(err, s.ErrLost) {
		t.Errorf("another instance: %v, want ErrLost", err)
	}

	log = s.OpenLog(t, t.Name())
	defer log.Close()
	after, records := Load(t, log)
	mark := records[len(records)-1]
	if after.Revision <= head.Revision+1000 || mark.Kind != eventlog.KindCompact || mark.Revision.Main != after.Revision {
		t.Fatalf("the head is %+v and the last record %+v; want a compaction at a revision far beyond %d", after, mark, head.Revision)
	}
	AppendPut(t, log, &after, "b")
}

// reopen: a log that is opened again knows whether the database still has what it had
// seen, even if no other instance has checked this meanwhile.
func (s *Suite[L]) reopen(t *testing.T) {
	for name, tt := range map[string]struct {
		meanwhile func(t *testing.T, head eventlog.Head)
		jumps     bool
	}{
		"nothing": {func(*testing.T, eventlog.Head) {}, false},
		"written by others": {func(t *testing.T, head eventlog.Head) {
			AppendPut(t, s.Opened(t, t.Name()), &head, "other")
		}, false},
		"behind": {func(t *testing.T, _ eventlog.Head) { s.Server.FallBack(t, t.Name(), 3) }, true},
		"overwritten in place": {func(t *testing.T, _ eventlog.Head) {
			s.Server.FallBack(t, t.Name(), 4)
			AppendPut(t, s.Opened(t, t.Name()), &eventlog.Head{Position: 4, Seq: 4, Revision: 4}, "other")
		}, true},
		"overwritten": {func(t *testing.T, _ eventlog.Head) {
			s.Server.FallBack(t, t.Name(), 3)
			log, head := s.Opened(t, t.Name()), eventlog.Head{Position: 3, Seq: 3, Revision: 3}
			for range 4 {
				AppendPut(t, log, &head, "other")
			}
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			log, head := s.Opened(t, t.Name()), eventlog.Head{}
			for range 5 {
				AppendPut(t, log, &head, "a")
			}
			if err := log.Close(); err != nil {
				t.Fatal(err)
			}
			tt.meanwhile(t, head)
			again, err := log.Reopen(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			defer again.Close()
			after, records := Load(t, again)
			last := records[len(records)-1]
			if jumped := after.Revision > head.Revision+1000; jumped != tt.jumps || jumped != (last.Kind == eventlog.KindCompact) {
				t.Fatalf("the head was %+v and is %+v, the last record is a %v; a jump: want %v", head, after, last.Kind, tt.jumps)
			}
			AppendPut(t, again, &after, "b")

			// The next Reopen must not raise the revision again, although it knows as
			// much.
			if err := again.Close(); err != nil {
				t.Fatal(err)
			}
			third, err := again.Reopen(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			defer third.Close()
			if got, _ := Load(t, third); got != after {
				t.Fatalf("the head is %+v after another Reopen, want %+v", got, after)
			}
		})
	}
}

// reopenBeforeLoad: a log remembers what it has seen, even if it is reopened several
// times without a Load.
func (s *Suite[L]) reopenBeforeLoad(t *testing.T) {
	log, head := s.Opened(t, t.Name()), eventlog.Head{}
	for range 5 {
		AppendPut(t, log, &head, "a")
	}
	for range 2 {
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		var err error
		if log, err = log.Reopen(context.Background()); err != nil {
			t.Fatal(err)
		}
	}
	defer log.Close()
	s.Server.FallBack(t, t.Name(), 3)
	if after, _ := Load(t, log); after.Revision <= head.Revision+1000 {
		t.Fatalf("the head was %+v and is %+v, want a jump", head, after)
	}
}
