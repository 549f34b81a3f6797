package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/historytest"
	"github.com/keelson-io/keelson/internal/testaid"
)

// blobs are in memory.
type blobs struct {
	mu   sync.Mutex
	data map[string][]byte
}

func newBlobs() *blobs { return &blobs{data: make(map[string][]byte)} }

func (b *blobs) Put(ctx context.Context, name string, data []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.data[name] = data
	return ctx.Err()
}

func (b *blobs) List(ctx context.Context) (map[string]int64, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	sizes := make(map[string]int64)
	for name, data := range b.data {
		sizes[name] = int64(len(data))
	}
	return sizes, ctx.Err()
}

func (b *blobs) Get(_ context.Context, name string) ([]byte, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if data, ok := b.data[name]; ok {
		return data, nil
	}
	return nil, archive.ErrDropped
}

func (b *blobs) Delete(_ context.Context, names ...string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.data, func(name string, _ []byte) bool {
		for _, n := range names {
			if n == name {
				return true
			}
		}
		return false
	})
	return nil
}

func (*blobs) Slice(context.Context, string, int64, int64) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (*blobs) Database() archive.Database { return nil }

func (*blobs) Scarce() bool { return false }

func (*blobs) Lock(context.Context) (unlock func()) { return func() {} }

// dyingLog loses power when records are to be deleted.
type dyingLog struct {
	eventlog.Log
	died chan struct{}
}

func (l *dyingLog) Compact(ctx context.Context, _ []int64) error {
	close(l.died)
	<-ctx.Done()
	return ctx.Err()
}

// TestCrashBeforeDeletion: what was archived and not deleted is there once more after a
// restart, and nothing is missing.
func TestCrashBeforeDeletion(t *testing.T) {
	disk, kept := new(memlog.Disk), newBlobs()
	opt := Options{Archive: archive.New(kept, archive.Options{Retention: time.Hour, MaxBytes: 1 << 30, Logger: testaid.NoLog()})}
	log := &dyingLog{disk.Open(nil), make(chan struct{})}
	f := openOn(t, disk, log, opt)
	for i := range 5 {
		f.put("a", fmt.Sprint(i))
	}
	revision, _ := f.Revision()
	if _, err := f.Compact(t.Context(), &pb.CompactionRequest{Revision: revision}); err != nil {
		t.Fatal(err)
	}
	<-log.died
	if err := f.stop(); err != nil {
		t.Fatal(err)
	}

	opt.Archive = archive.New(kept, archive.Options{Retention: time.Hour, MaxBytes: 1 << 30, Logger: testaid.NoLog()})
	f = open(t, disk, opt)
	past, err := historytest.Read(t.Context(), f)
	testaid.Must(t, err)
	values := make(map[string]int)
	for _, v := range past.Versions {
		values[string(v.Value)]++
	}
	if len(values) != 5 || past.Current != revision || past.Compacted != revision || past.Oldest != 0 {
		t.Errorf("%v, %+v", values, past)
	}
	// Others see what they always see.
	if _, err := f.Range(t.Context(), &pb.RangeRequest{Key: []byte("a"), Revision: revision - 1}); !errors.Is(err, ErrCompacted) {
		t.Errorf("a compacted revision: %v", err)
	}
}
