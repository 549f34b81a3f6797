package history_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/history"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/pkg/embed"
)

func config(t *testing.T) embed.Config {
	dir, cfg := testaid.ShortDir(t), embed.DefaultConfig()
	cfg.DataDir, cfg.ListenClientURLs, cfg.Logger = dir+"/data", []string{"unix://" + dir + "/socket"}, testaid.NoLog()
	cfg.HistoryRetention = 30 * time.Hour
	return cfg
}

// model has every version that was written to a server.
type model struct {
	*testing.T
	server   *embed.Server
	client   *clientv3.Client
	random   *rand.Rand
	clock    atomic.Int64
	current  map[string][]byte
	versions []past.Version
}

func (m *model) dial() *clientv3.Client {
	c, err := remote.Dial(m.Context(), remote.Config{Endpoints: m.server.Endpoints()})
	testaid.Must(m, err)
	return c
}

// write changes a noisy key, or sometimes a quiet one.
func (m *model) write() {
	key, size := fmt.Sprint("/noisy/", m.random.IntN(2)), 200
	if m.random.IntN(5) == 0 {
		key, size = fmt.Sprint("/quiet/", m.random.IntN(15)), m.random.IntN(3)
	}
	v := past.Version{Key: []byte(key), Before: m.current[key], Time: time.Unix(m.clock.Add(m.random.Int64N(3)*20), 0)}
	op := clientv3.OpDelete(key)
	if v.Deleted = v.Before != nil && m.random.IntN(5+size/3) == 0; !v.Deleted {
		v.Value = append([]byte{}, v.Before[:len(v.Before)/2]...)
		for range size {
			v.Value = binary.BigEndian.AppendUint64(v.Value, m.random.Uint64())
		}
		op = clientv3.OpPut(key, string(v.Value))
	}
	resp, err := m.client.Txn(m.Context()).Then(op).Commit()
	testaid.Must(m, err)
	v.Revision, m.current[key] = resp.Header.Revision, v.Value
	m.versions = append(m.versions, v)
}

func (m *model) writeAndCompact(n int) {
	for range n {
		m.write()
	}
	_, err := m.client.Compact(m.Context(), m.versions[len(m.versions)-1-m.random.IntN(n)].Revision, clientv3.WithCompactPhysical())
	testaid.Must(m, err)
}

// checkVersions: each version comes in order with its exact value, or a run of a noisy key covers it.
func (m *model) checkVersions(r past.Reader, sel past.Selection, meanwhile func()) (thinned int64) {
	var got []past.Version
	testaid.Must(m, r.Versions(m.Context(), sel, func(v *past.Version) error {
		if got = append(got, *v); len(got)%50 == 0 {
			meanwhile()
		}
		return nil
	}))
	newest, _ := r.Revisions()
	until := make(map[string]int64)
	for _, want := range m.versions[:newest-1] {
		key := string(want.Key)
		for len(got) > 0 && got[0].Thinned > 0 && got[0].Revision < want.Revision { // thinned out during the answer
			until[string(got[0].Key)], got = got[0].ThinnedUntil, got[1:]
		}
		if len(got) == 0 || got[0].Revision != want.Revision || string(got[0].Key) != key {
			if (until[key] < want.Revision || want.Deleted) && !want.Time.Before(sel.Since) && (sel.Match == nil || sel.Match(want.Key)) {
				m.Fatalf("revision %d of %s is missing", want.Revision, key)
			}
			continue
		}
		v := got[0]
		got, until[key], thinned = got[1:], v.ThinnedUntil, thinned+v.Thinned
		if strings.HasPrefix(key, "/noisy/") && !want.Deleted {
			if v.Thinned > 0 {
				want.Value = []byte(pack.ThinnedValue)
			}
			if string(v.Before) == pack.ThinnedValue || v.Thinned > 0 {
				want.Before = v.Before
			}
		}
		if !bytes.Equal(v.Value, want.Value) || !reflect.DeepEqual(v.Before, want.Before) || v.Deleted != want.Deleted || !v.Time.Equal(want.Time) {
			m.Fatalf("revision %d of %s has other contents", v.Revision, key)
		}
		if v.Time.Before(sel.Since) && v.Thinned == 0 {
			m.Fatalf("revision %d is not needed", v.Revision)
		}
	}
	if len(got) > 0 {
		m.Fatalf("revision %d is repeated or out of order", got[0].Revision)
	}
	return thinned
}

// checkState: a past state is exact, or says which keys are not.
func (m *model) checkState(r past.Reader, revision int64) {
	want := make(map[string][]byte)
	for _, v := range m.versions[:revision-1] {
		if want[string(v.Key)] = v.Value; v.Deleted {
			delete(want, string(v.Key))
		}
	}
	var wantErr error
	sel := past.Selection{Ranges: []past.Range{past.Prefix("/")}, Thinned: true}
	testaid.Must(m, r.Live(m.Context(), sel, revision, func(v *past.Version) error {
		if value, ok := want[string(v.Key)]; !ok || v.Thinned == 0 && !bytes.Equal(v.Value, value) {
			m.Fatalf("at revision %d, %s has the value of revision %d", revision, v.Key, v.Revision)
		} else if v.Thinned > 0 {
			wantErr = past.ErrThinned
		}
		delete(want, string(v.Key))
		return nil
	}))
	if err := r.Live(m.Context(), past.In(sel.Ranges...), revision, func(*past.Version) error { return nil }); len(want) > 0 || !errors.Is(err, wantErr) {
		m.Fatalf("at revision %d, %d keys are missing, and the error is %v", revision, len(want), err)
	}
}

func (m *model) check(r past.Reader) (thinned int64) {
	sel := past.Selection{Ranges: []past.Range{past.Prefix("/")}, Before: true}
	thinned = m.checkVersions(r, sel, func() {})
	for range 5 {
		v := m.versions[m.random.IntN(len(m.versions))]
		m.checkState(r, v.Revision)
		sel.Since, sel.Match = v.Time, func(key []byte) bool { return key[len(key)-1]%2 == byte(v.Revision%2) }
		m.checkVersions(r, sel, func() {})
	}
	return thinned
}

func (m *model) open() past.Reader {
	r, err := past.OpenServer(m.Context(), m.dial(), remote.ReadOptions{})
	testaid.Must(m, err)
	m.Cleanup(func() { _ = r.Close() }) // a join has closed it already
	return r
}

// TestModel compares the answers with what was written, while noise fills the history many times.
func TestModel(t *testing.T) {
	history.SetWindow(t, 40)
	const splitRun = "a time within a run that spans packs"
	for name, datastore := range map[string]func(*testing.T) string{
		"SQLite":     func(*testing.T) string { return "" },
		"PostgreSQL": func(t *testing.T) string { return pgtest.ForTest(t).URL("postgres") },
		"MySQL":      func(t *testing.T) string { return mytest.ForTest(t).URL("history") },
		splitRun:     func(*testing.T) string { return "" },
	} {
		t.Run(name, func(t *testing.T) {
			if name == splitRun {
				t.Setenv("KEELSON_SEED", "1798729870364457194")
			}
			m := &model{T: t, random: testaid.NewRandom(t), current: make(map[string][]byte)}
			m.clock.Store(time.Now().Unix())
			cfg := config(t)
			cfg.Datastore, cfg.HistoryMaxBytes = datastore(t), 400<<10
			cfg.Now = func() time.Time { return time.Unix(m.clock.Load(), 0) }
			var err error
			m.server, err = embed.Start(t.Context(), cfg)
			testaid.Must(t, err)
			m.client = m.dial()
			t.Cleanup(func() { testaid.Must(t, errors.Join(m.client.Close(), m.server.Close())) })
			m.run()
		})
	}
}

func (m *model) run() {
	m.writeAndCompact(150)
	early, err := past.Copy(m.Context(), m.open(), snapshot.Aside{})
	testaid.Must(m, err)
	for range 12 {
		for range 3 {
			m.writeAndCompact(1 + m.random.IntN(20))
		}
		// Compactions, merges and thinning do not disturb an answer in progress.
		if len(m.versions) < 600 {
			m.checkVersions(m.open(), past.Selection{Ranges: []past.Range{past.Prefix("/")}, Before: true}, func() { m.writeAndCompact(20) })
		}
	}
	if m.check(m.open()) == 0 {
		m.Error("nothing was thinned out")
	}
	// A backup that has the thinned versions does not contradict the history.
	part := func(r past.Reader) past.Part {
		return past.Part{Open: func(context.Context) (past.Reader, error) { return r, nil }}
	}
	joined, err := past.Join(m.Context(), []past.Part{part(early), part(m.open())}, snapshot.Aside{}, func(_ *past.Part, why error) error { return why })
	testaid.Must(m, err)
	m.checkState(joined, 100)
	testaid.Must(m, joined.Close())
}
