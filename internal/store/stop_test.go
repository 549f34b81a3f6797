package store

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// waitingLog is a database whose commits wait for a replica that is away.
type waitingLog struct {
	*memlog.Log
	appended bool
	lookups  int
}

func (l *waitingLog) Append(context.Context, *eventlog.Batch) error {
	l.appended = true
	return eventlog.ErrUnknown
}

func (l *waitingLog) Tail(context.Context, eventlog.Position, int) ([]eventlog.Batch, error) {
	if !l.appended {
		return nil, nil
	}
	l.lookups++
	time.Sleep(time.Second)
	return nil, errFault
}

// TestStopDuringLookup: a store that stops reports the outcome as unknown, and tries no further.
func TestStopDuringLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &waitingLog{Log: (&memlog.Disk{}).Open(nil)}
		s, err := Open(t.Context(), log, Options{Logger: testaid.NoLog()})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		ran, put := make(chan error), make(chan error)
		go func() { ran <- s.Run(ctx, Listener{}) }()
		go func() {
			_, err := s.Put(t.Context(), &pb.PutRequest{Key: []byte("a")})
			put <- err
		}()
		synctest.Wait()
		stop()
		if err := <-put; !errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("Put: %v", err)
		}
		if err := <-ran; err != nil || log.lookups != 1 {
			t.Errorf("Run: %v after %d lookups", err, log.lookups)
		}
	})
}
