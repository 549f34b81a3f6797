package protection

import (
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/testaid"
)

// database has the blobs of a shared database, which may be down.
type database struct {
	archive.Blobs
	names map[string]int64
	up    atomic.Bool
}

var errRefused = errors.New("refused")

func (d *database) List(context.Context) (map[string]int64, error) {
	if !d.up.Load() {
		return nil, errRefused
	}
	return d.names, nil
}

// Put and Delete fail, as on a read-only database. That leaves nothing unknown.
func (d *database) Put(context.Context, string, []byte) error { return errRefused }
func (d *database) Delete(context.Context, ...string) error   { return errRefused }

// monitor runs a Monitor for a server with a continuous backup.
func monitor(t *testing.T, record Record, waived ...Setting) *Monitor {
	m := NewMonitor(Own{Has: []Setting{Continuous}, Waived: waived}, testaid.NoLog())
	go m.Run(t.Context(), record) // synctest waits for it
	return m
}

func expect(t *testing.T, m *Monitor, want error) {
	t.Helper()
	if err := m.Check(t.Context(), Encryption); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func TestUnreadDatabaseIsUnknown(t *testing.T) {
	for stored, want := range map[Setting]error{Encryption: ErrLacking, History: nil} {
		synctest.Test(t, func(t *testing.T) {
			db := &database{names: map[string]int64{BlobPrefix + string(stored): 1}}
			record := func() Record { return InDatabase(db, "self", func() bool { return true }) }
			m := monitor(t, record())
			expect(t, m, ErrUnknown)
			expect(t, m, errRefused)
			if _, err := m.Refresh(); !errors.Is(err, ErrUnknown) || !m.MayLack(ContinuousRetention) {
				t.Error("backups expire, although another server may keep them for longer")
			}
			expect(t, monitor(t, record(), Encryption), nil)

			db.up.Store(true)
			expect(t, m, want)
			db.up.Store(false)
			time.Sleep(time.Hour)
			expect(t, m, want)
		})
	}
}

func TestSilentPeersAreUnknown(t *testing.T) {
	for reported, want := range map[Setting]error{Encryption: ErrLacking, History: nil} {
		synctest.Test(t, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "peers")
			var up atomic.Bool
			ask := func(context.Context, Kept) (Known, bool) {
				if !up.Load() {
					return Known{}, false
				}
				return Known{Expected: []Setting{reported}}, true
			}
			m := monitor(t, OfPeers(file, ask), History) // the waiver leaves the file empty
			expect(t, m, ErrUnknown)
			up.Store(true)
			expect(t, m, want)

			up.Store(false) // a restart while the peers are down
			expect(t, monitor(t, OfPeers(file, ask)), want)
			expect(t, monitor(t, OfPeers(filepath.Dir(file), ask)), ErrUnknown) // an unreadable file
		})
	}
}

// A server that has made a backup has also told the others its settings.
func TestCheckWaitsForOwnRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var recorded atomic.Bool
		m := monitor(t, func(ctx context.Context, _ Own, _ bool) (Known, error) {
			recorded.Store(jobs.Sleep(ctx, time.Second))
			return Known{}, nil
		}, Encryption)
		expect(t, m, nil)
		if !recorded.Load() {
			t.Error("a backup can come before the record")
		}
	})
}
