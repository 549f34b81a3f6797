package postgres

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// record is a put or a delete of a key, or a grant or a revoke of a lease. Fields that a client cannot know are zero.
type record struct {
	kind       eventlog.Kind
	revision   int64
	key, value string
	lease      int64
}

func (r record) String() string {
	switch r.kind {
	case eventlog.KindPut:
		return fmt.Sprintf("put %s=%.16q with lease %d at %d", r.key, r.value, r.lease, r.revision)
	case eventlog.KindDelete:
		return fmt.Sprintf("delete %s at %d", r.key, r.revision)
	case eventlog.KindLeaseGrant:
		return fmt.Sprint("grant ", r.lease)
	default:
		return fmt.Sprint("revoke ", r.lease)
	}
}

// purgeAt stands for the key in which a server records a purge.
func purgeAt(revision int64) record {
	return record{kind: eventlog.KindPut, revision: revision, key: purge.Prefix}
}

// purgeRequest is the purge of the value that a key had before it was replaced.
type purgeRequest struct {
	replaced record
	value    string
	revision int64 // 0 unless it was acknowledged
}

// told has what clients were told. It is safe for concurrent use.
type told struct {
	mu sync.Mutex
	// Guarded by mu.
	risks   int      // how often writes have been at risk
	atRisk  bool     // an asynchronous replica may take over before it has the writes of this moment
	durable []record // acknowledged, and never at risk
	risked  []record // acknowledged, but a failover may lose them
	purges  []purgeRequest
}

// risk says that a failover may lose the writes from now on, until endRisk.
func (a *told) risk() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.risks, a.atRisk = a.risks+1, true
}

func (a *told) endRisk() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.atRisk = false
}

// begin precedes a request, and returns the function that records its success.
func (a *told) begin() (acknowledge func(record)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	risks, atRisk := a.risks, a.atRisk
	return func(r record) {
		a.mu.Lock()
		defer a.mu.Unlock()
		if atRisk || a.risks != risks {
			a.risked = append(a.risked, r)
		} else {
			a.durable = append(a.durable, r)
		}
	}
}

func (a *told) notePurge(p purgeRequest) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.purges = append(a.purges, p)
}

// model is what a server must hold. It follows from the appends that have survived, which a trigger has copied in their own
// transactions. Nothing else that a server writes to the database counts.
type model struct {
	t        *testing.T
	keys     map[string]record
	leases   map[record]bool   // their grants
	versions map[record]bool   // every put and delete
	purged   map[string]string // values that must be gone, by key
	mayPurge map[string]string // values whose purge was requested
	lost     int               // acknowledged writes that were at risk
}

// newModel also checks that the rows have every write which no failover was allowed to lose.
func newModel(t *testing.T, rows []string, a *told) *model {
	m := &model{
		t: t, keys: map[string]record{}, leases: map[record]bool{}, versions: map[record]bool{},
		purged: map[string]string{}, mayPurge: map[string]string{},
	}
	survived := map[record]bool{}
	for _, row := range rows {
		r := parseRecord(t, row)
		survived[r] = true
		m.apply(r)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.durable {
		if !survived[r] {
			t.Errorf("an acknowledged write is lost, although the replica had it or was synchronous: %v", r)
		}
	}
	for _, r := range a.risked {
		if !survived[r] {
			m.lost++
		}
	}
	for _, p := range a.purges {
		m.mayPurge[p.replaced.key] = p.value
		if survived[p.replaced] && survived[purgeAt(p.revision)] {
			m.purged[p.replaced.key] = p.value
		}
	}
	return m
}

// parseRecord decodes a row of replicated.keptRecords.
func parseRecord(t *testing.T, row string) record {
	t.Helper()
	column := strings.Split(row, "\t")
	if len(column) != 4 {
		t.Fatalf("a row of the log: %q", row)
	}
	unhex := func(text string) []byte {
		if text == "-" {
			return nil
		}
		data, err := hex.DecodeString(text)
		testaid.Must(t, err)
		return data
	}
	seq, err := strconv.ParseInt(column[0], 10, 64)
	testaid.Must(t, err)
	r, err := (&eventlog.Row{Seq: seq, Header: unhex(column[1]), Key: unhex(column[2]), Value: unhex(column[3])}).Record()
	testaid.Must(t, err)
	switch key := string(r.Key); {
	case r.Kind == eventlog.KindPut && strings.HasPrefix(key, purge.Prefix):
		return purgeAt(r.Revision.Main)
	case r.Kind == eventlog.KindPut:
		return record{kind: r.Kind, revision: r.Revision.Main, key: key, value: string(r.Value), lease: r.Lease}
	case r.Kind == eventlog.KindDelete:
		return record{kind: r.Kind, revision: r.Revision.Main, key: key}
	}
	return record{kind: r.Kind, lease: r.Lease}
}

func (m *model) apply(r record) {
	switch {
	case r.kind == eventlog.KindLeaseGrant:
		m.leases[r] = true
	case r.kind == eventlog.KindLeaseRevoke:
		delete(m.leases, record{kind: eventlog.KindLeaseGrant, lease: r.lease})
	case !strings.HasPrefix(r.key, modelPrefix):
	case r.kind == eventlog.KindPut:
		m.keys[r.key], m.versions[r] = r, true
	case r.kind == eventlog.KindDelete:
		delete(m.keys, r.key)
		m.versions[r] = true
	}
}

// compare retries requests that fail, because a server may reopen its log after a failover. A wrong answer is final.
func (m *model) compare(i *instance) {
	c := i.client(m.t)
	defer c.Close()
	wantKeys := map[record]bool{}
	for _, r := range m.keys {
		wantKeys[r] = true
	}
	faults.Retry(m.t, "reading "+i.name, func(ctx context.Context) error {
		keys, err := c.Get(ctx, modelPrefix, clientv3.WithPrefix())
		if err != nil {
			return err
		}
		leases, err := c.Leases(ctx)
		if err != nil {
			return err
		}
		versions, err := m.history(ctx, i)
		if err != nil {
			return err
		}
		gotKeys, gotLeases := map[record]bool{}, map[record]bool{}
		for _, kv := range keys.Kvs {
			gotKeys[record{eventlog.KindPut, kv.ModRevision, string(kv.Key), string(kv.Value), kv.Lease}] = true
		}
		for _, l := range leases.Leases {
			gotLeases[record{kind: eventlog.KindLeaseGrant, lease: int64(l.ID)}] = true
		}
		m.same("the keys of server "+i.name, gotKeys, wantKeys)
		m.same("the leases of server "+i.name, gotLeases, m.leases)
		m.same("the versions in the history of server "+i.name, versions, m.versions)
		return nil
	})
}

// history returns the versions that a server shows. One whose purge was requested counts as present if it is marked as purged.
func (m *model) history(ctx context.Context, i *instance) (map[record]bool, error) {
	c := i.client(m.t)
	reader, err := past.OpenServer(ctx, c, remote.ReadOptions{})
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	defer func() { _ = reader.Close() }()
	versions := map[record]bool{}
	return versions, reader.Versions(ctx, past.In(past.Prefix(modelPrefix)), func(v *past.Version) error {
		r := record{eventlog.KindPut, v.Revision, string(v.Key), string(v.Value), v.Lease}
		leaked, requested := m.mayPurge[r.key]
		switch {
		case v.Deleted:
			r = record{kind: eventlog.KindDelete, revision: v.Revision, key: r.key}
		case v.Purged && requested:
			r.value = leaked
		case requested && r.value == m.purged[r.key]:
			m.t.Errorf("server %s shows a purged value: %v", i.name, r)
		}
		versions[r] = true
		return nil
	})
}

func (m *model) same(what string, got, want map[record]bool) {
	m.t.Helper()
	report := func(verb string, these, without map[record]bool) {
		m.t.Helper()
		only := slices.DeleteFunc(slices.Collect(maps.Keys(these)), func(r record) bool { return without[r] })
		slices.SortFunc(only, func(a, b record) int { return int(a.revision - b.revision) })
		if len(only) > 0 {
			m.t.Errorf("%s %s %d, such as %v", what, verb, len(only), only[:min(len(only), 3)])
		}
	}
	report("wrongly include", got, want)
	report("lack", want, got)
}
