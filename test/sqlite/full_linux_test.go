package sqlite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faultdisk"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// writers write to one server, each with its own keys, and remember what was
// acknowledged.
type writers struct {
	t *testing.T
	c *clientv3.Client

	mu      sync.Mutex
	next    int
	want    map[string]written // acknowledged
	unknown map[string]bool    // may exist or not
}

type written struct {
	value    []byte
	revision int64
}

const writerCount = 16

// untilFull lets all of them write until each has been told that there is no space. Any
// other error fails the test.
func (w *writers) untilFull() {
	w.t.Helper()
	var wait sync.WaitGroup
	random := testaid.NewRandom(w.t)
	for range writerCount {
		random := testaid.Seeded(random.Uint64())
		wait.Go(func() {
			for {
				err := w.put(1 << (8 + random.IntN(10)))
				if errors.Is(err, rpctypes.ErrNoSpace) {
					return
				}
				if err != nil {
					w.t.Errorf("a write: %v", err)
					return
				}
			}
		})
	}
	wait.Wait()
	if w.t.Failed() {
		w.t.FailNow()
	}
}

func (w *writers) put(size int) error {
	w.mu.Lock()
	w.next++
	key := fmt.Sprintf("key/%06d", w.next)
	w.mu.Unlock()
	value := make([]byte, size)
	noise := rand.NewChaCha8([32]byte{byte(size), byte(size >> 8), byte(size >> 16)})
	_, _ = noise.Read(value) // never fails
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	resp, err := w.c.Put(ctx, key, string(value))
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.unknown[key] = !errors.Is(err, rpctypes.ErrNoSpace)
		return err
	}
	w.want[key] = written{value, resp.Header.Revision}
	return nil
}

// untilTaken writes until there is space again.
func (w *writers) untilTaken() {
	w.t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		err := w.put(100)
		if err == nil {
			break
		}
		if !errors.Is(err, rpctypes.ErrNoSpace) || time.Now().After(end) {
			w.t.Fatalf("there is space, and a write gets %v", err)
		}
	}
	if alarms := w.alarms(); len(alarms) != 0 {
		w.t.Errorf("writes are taken, with the alarms %v", alarms)
	}
}

func (w *writers) alarms() []*pb.AlarmMember {
	w.t.Helper()
	resp, err := w.c.AlarmList(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	return resp.Alarms
}

// verify compares all stored keys with the acknowledged writes.
func (w *writers) verify() {
	w.t.Helper()
	resp, err := faults.Get(w.t, w.c, "key/", clientv3.WithPrefix())
	if err != nil {
		w.t.Fatal(err)
	}
	found := 0
	for _, kv := range resp.Kvs {
		if w.unknown[string(kv.Key)] {
			continue
		}
		found++
		if want := w.want[string(kv.Key)]; !bytes.Equal(kv.Value, want.value) || kv.ModRevision != want.revision {
			w.t.Errorf("%s has %d bytes of revision %d, want %d of %d", kv.Key, len(kv.Value), kv.ModRevision, len(want.value), want.revision)
		}
	}
	if found != len(w.want) {
		w.t.Errorf("%d keys are there, %d were acknowledged", found, len(w.want))
	}
}

// free deletes most keys, and compacts.
func (w *writers) free() {
	w.t.Helper()
	const end = "key/000004"
	resp, err := w.c.Delete(w.t.Context(), end, clientv3.WithFromKey())
	if err != nil {
		w.t.Fatalf("a delete: %v", err)
	}
	for key := range w.want {
		if key >= end {
			delete(w.want, key)
		}
	}
	if _, err := w.c.Compact(w.t.Context(), resp.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		w.t.Fatalf("a compaction: %v", err)
	}
}

// TestDiskFull fills a disk that also holds backups, with writes of many clients and with
// the file of another program. The alarm comes and goes, the process keeps running, and
// all acknowledged writes stay.
func TestDiskFull(t *testing.T) {
	tier.Full(t)
	d := newDisk(t)
	srv := harness.StartServer(t, harness.Keelson, append(onSQLite, "--data-dir", filepath.Join(d.Path, "data"),
		"--snapshot-schedule", "@every 1s", "--snapshot-retention", "1")...)
	w := &writers{t: t, c: newClient(t, srv), want: map[string]written{}, unknown: map[string]bool{}}
	backups := func() []string {
		t.Helper()
		found, err := filepath.Glob(filepath.Join(d.Path, "data", "snapshots", "*.db"))
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	for end := time.Now().Add(patience); len(backups()) == 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("there is no backup")
		}
	}

	w.untilFull()
	if alarms := w.alarms(); len(alarms) != 1 || alarms[0].Alarm != pb.AlarmType_NOSPACE {
		t.Errorf("the alarms are %v", alarms)
	}
	w.verify()
	if _, err := w.c.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}); err != nil {
		t.Error(err)
	}
	if err := w.put(100); !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Errorf("the alarm was disarmed, the disk is full, and a write gets %v", err)
	}
	w.free()
	w.untilTaken()

	t.Log("another program fills the disk while clients write")
	other := filepath.Join(d.Path, "other")
	filled := make(chan error, 1)
	go func() { filled <- fillDisk(other) }()
	w.untilFull()
	if err := <-filled; !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	w.verify()
	// A program that is still writing can take the reserve as it is released. Deletes need that
	// reserve, so fill the disk again while no client writes.
	if err := os.Remove(other); err != nil {
		t.Fatal(err)
	}
	w.untilTaken()
	if err := fillDisk(other); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	w.untilFull()
	w.free()
	// A start returns the space that the killed server had not returned yet, which may clear the
	// alarm. The next start finds nothing to return.
	for restarts := 1; ; restarts++ {
		srv.Kill()
		if err := fillDisk(other); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		srv.Restart()
		w.verify()
		if len(w.alarms()) == 1 {
			break
		}
		if restarts == 3 {
			t.Fatal("the disk is full, and there is no alarm after a restart")
		}
	}
	started := srv.PID()
	if err := os.Remove(other); err != nil {
		t.Fatal(err)
	}
	w.untilTaken()
	w.verify()
	if srv.PID() != started {
		t.Error("the server was started again")
	}
	if len(backups()) == 0 {
		t.Error("no backup is left")
	}
	t.Logf("%d writes were tried", w.next)
}

// TestLargerThanDisk: a write that does not fit is refused, and smaller ones still
// succeed.
func TestLargerThanDisk(t *testing.T) {
	tier.Full(t)
	d := newDisk(t)
	srv := harness.StartServer(t, harness.Keelson, append(onSQLite, "--data-dir", filepath.Join(d.Path, "data"), "--max-request-bytes", "67108864")...)
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{srv.Endpoint}, MaxCallSendMsgSize: 64 << 20, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	w := &writers{t: t, c: c, want: map[string]written{}, unknown: map[string]bool{}}
	if err := w.put(40 << 20); !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Errorf("40 MiB on a disk of 32: %v", err)
	}
	w.untilTaken()
	w.verify()
}

// TestDiskFullInPlace: a quota makes writes to the database fail, although the file
// system shows free space; or fsync fails for lack of space, as on a network file system.
// If needed, the server reopens its data while it runs.
func TestDiskFullInPlace(t *testing.T) {
	tier.Full(t)
	for _, tt := range []struct {
		name  string
		err   syscall.Errno
		calls []uintptr
	}{
		{"quota", syscall.EDQUOT, faultdisk.Write},
		{"fsync", syscall.ENOSPC, faultdisk.Sync},
	} {
		t.Run(tt.name, func(t *testing.T) {
			disk := faultdisk.New(t, harness.KeelsonBinary(t))
			srv := harness.StartServer(t, harness.Keelson, append(onSQLite, "--data-dir", filepath.Join(harness.TempDir(t), "data"))...)
			srv.Program = disk.Program
			srv.Kill()
			srv.Restart()
			w := &writers{t: t, c: newClient(t, srv), want: map[string]written{}, unknown: map[string]bool{}}
			for range 20 {
				if err := w.put(10000); err != nil {
					t.Fatal(err)
				}
			}
			started := srv.PID()
			disk.Fail(tt.err, tt.calls, func(path string) bool { return strings.Contains(path, "/data/") })
			if err := w.put(10000); err == nil {
				t.Error("a write is acknowledged that is not on the disk")
			}
			disk.Heal()
			for end := time.Now().Add(patience); w.put(100) != nil; time.Sleep(50 * time.Millisecond) {
				if time.Now().After(end) {
					t.Fatal("the disk is whole again, and writes are refused")
				}
			}
			w.verify()
			if srv.PID() != started {
				t.Error("the server was started again")
			}
		})
	}
}

// fillDisk appends to a file until the disk has no space left.
func fillDisk(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	for err == nil {
		_, err = io.Copy(f, bytes.NewReader(make([]byte, 64<<10)))
	}
	return errors.Join(err, f.Close())
}
