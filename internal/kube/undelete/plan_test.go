package undelete

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/testaid"
)

// memory is a history whose first write has revision 2.
type memory struct {
	past.Reader
	versions  []past.Version
	compacted int64
}

// record makes a history from steps that are separated by ";". "-KEY" deletes a key, and "KEY WORD..." writes an
// object whose UID is its name. A word is "deleting", "junk", "owner=KEY", or "PATH=VALUE" for any field.
func record(t *testing.T, steps string) *memory {
	t.Helper()
	m, created := &memory{}, make(map[string]int64)
	for i, step := range strings.Split(steps, ";") {
		words := strings.Fields(step)
		key, deleted := strings.CutPrefix(words[0], "-")
		v := past.Version{Key: []byte("/registry/" + key), Revision: int64(i + 2), Deleted: deleted}
		if v.Time = timeOf(v.Revision); !deleted {
			v.Created, v.Value = cmp.Or(created[key], v.Revision), encode(t, key, words[1:])
		}
		created[key], m.versions = v.Created, append(m.versions, v)
	}
	return m
}

// timeOf puts 25 minutes between revisions.
func timeOf(revision int64) time.Time { return time.Unix(revision*25*60, 0) }

func encode(t *testing.T, key string, words []string) []byte {
	identify := func(key string) (apiVersion, kind, namespace, name string) {
		r, namespace, name, _ := object.ParseKey(key)
		return path.Join(r.Group, "v1"), cmp.Or(r.Kind, "Ship"), namespace, name
	}
	apiVersion, kind, namespace, name := identify(key)
	metadata := map[string]any{"namespace": namespace, "name": name, "uid": name}
	fields := map[string]any{"apiVersion": apiVersion, "kind": kind, "metadata": metadata}
	for _, word := range words {
		switch field, text, _ := strings.Cut(word, "="); field {
		case "junk":
			return []byte(word)
		case "deleting":
			metadata["deletionTimestamp"] = "2026-01-02T03:04:05Z"
		case "owner":
			apiVersion, kind, _, name := identify(text)
			ref := map[string]any{"apiVersion": apiVersion, "kind": kind, "name": name, "uid": name, "controller": true}
			metadata["ownerReferences"] = append(nested.List(metadata, "ownerReferences"), ref)
		default:
			in, names := fields, strings.Split(field, ".")
			for _, name := range names[:len(names)-1] {
				if in[name] == nil {
					in[name] = make(map[string]any)
				}
				in = nested.Map(in, name)
			}
			if in[names[len(names)-1]] = text; json.Valid([]byte(text)) {
				in[names[len(names)-1]] = json.RawMessage(text)
			}
		}
	}
	value, err := json.Marshal(fields)
	testaid.Must(t, err)
	return value
}

func (m *memory) Revisions() (newest, compacted int64) {
	return int64(len(m.versions) + 1), m.compacted
}

func (m *memory) Close() error { return nil }

func (m *memory) Versions(_ context.Context, _ past.Selection, fn func(*past.Version) error) (err error) {
	for i, v := range m.versions {
		hides := func(later past.Version) bool { return bytes.Equal(later.Key, v.Key) && later.Revision <= m.compacted }
		if v.Revision >= m.compacted || !v.Deleted && !slices.ContainsFunc(m.versions[i+1:], hides) {
			err = cmp.Or(err, fn(&v))
		}
	}
	return err
}

// serve returns the joined histories as a running server would show them.
func serve(t *testing.T, histories ...*memory) *query.Store {
	t.Helper()
	var parts []past.Part
	for _, m := range histories {
		parts = append(parts, past.Part{Open: func(context.Context) (past.Reader, error) { return m, nil }})
	}
	r, err := past.Join(t.Context(), parts, snapshot.Aside{}, func(_ *past.Part, why error) error { return why })
	testaid.Must(t, err)
	t.Cleanup(func() { testaid.Must(t, r.Close()) })
	return &query.Store{Reader: r, Options: query.Options{Namespace: "n"}, Prefix: "/registry/", Server: true, InUse: true}
}

func plan(t *testing.T, store *query.Store, args string, r Request) *Plan {
	t.Helper()
	var err error
	r.Targets, err = store.Find(t.Context(), strings.Fields(args))
	testaid.Must(t, err)
	p, err := New(t.Context(), store, r)
	testaid.Must(t, err)
	return p
}

// restored lists the objects of a plan in order: by name, and for Apply with the revision of the chosen version.
func restored(p *Plan) string {
	var names []string
	for _, m := range p.Manifests {
		names = append(names, path.Base(strings.Fields(m.Title)[0]))
	}
	for _, o := range p.Objects {
		names = append(names, nested.String(o.Manifest, "metadata", "name")+"@"+nested.String(o.Stored, "metadata", "resourceVersion"))
	}
	return strings.Join(names, " ")
}

func TestPlan(t *testing.T) {
	t.Parallel()
	apply := Request{Apply: true}
	for name, tt := range map[string]struct {
		history, args string
		request       Request
		backup        bool
		want          string
		skipped       Reason
		incomplete    bool
	}{
		"the version before the deletion began": {
			history: "pods/n/p; pods/n/p; pods/n/p deleting status.phase=Failed; -pods/n/p",
			args:    "po/p", request: apply, want: "p@3",
		},
		"the version before helm uninstall": {
			history: "secrets/n/s; secrets/n/s metadata.labels.owner=helm metadata.labels.status=uninstalling; -secrets/n/s",
			args:    "secret/s", request: apply, want: "s@2",
		},
		"the object that was deleted last": {
			history: "secrets/n/s; -secrets/n/s; secrets/n/s; -secrets/n/s; secrets/n/s",
			args:    "secret/s", request: apply, want: "s@4",
		},
		"kubectl gets nothing that exists": {
			history: "secrets/n/s; -secrets/n/s; secrets/n/s",
			args:    "secrets", skipped: existsAgain,
		},
		"nor what is being deleted again": {
			history: "secrets/n/s; -secrets/n/s; secrets/n/s deleting",
			args:    "secrets", skipped: notGoneYet,
		},
		"a backup gives what it ends with": {
			history: "secrets/n/a; secrets/n/b; -secrets/n/b; configmaps/n/c; -configmaps/n/c",
			args:    "secrets,cm", backup: true, want: "a c",
		},
		"since": {
			history: "secrets/n/a; secrets/n/b; -secrets/n/a; -secrets/n/b",
			args:    "secrets", request: Request{Since: timeOf(5)}, want: "b", skipped: beforeSince,
		},
		"a namespace as it was when its deletion began": {
			history: "namespaces/n; secrets/n/a; secrets/n/b; secrets/other/c; -secrets/n/a; namespaces/n deleting; -secrets/n/b; -namespaces/n",
			args:    "ns/n", want: "n b", skipped: deletedEarlier,
		},
		"earlier deletions count for an hour": {
			history: "namespaces/n; secrets/n/a; -secrets/n/a; secrets/n/b; -secrets/n/b; -namespaces/n",
			args:    "ns/n", request: Request{Include: []string{"earlier"}}, want: "n b",
		},
		"dependents precede their owners": {
			history: "secrets/n/a; secrets/n/b owner=secrets/n/a; secrets/n/c owner=secrets/n/b; -secrets/n/a; -secrets/n/b; -secrets/n/c",
			args:    "secret/a", want: "c b a",
		},
		"a dependent that went before its owner": {
			history: "secrets/n/a; secrets/n/b owner=secrets/n/a; -secrets/n/b; -secrets/n/a",
			args:    "secret/a", want: "a",
		},
		"a dependent that is not collected yet": {
			history: "secrets/n/a; secrets/n/b owner=secrets/n/a; -secrets/n/a",
			args:    "secret/a", want: "a", skipped: uncollected,
		},
		"a dependent that another owner keeps": {
			history: "secrets/n/a; secrets/n/o; secrets/n/b owner=secrets/n/a owner=secrets/n/o; -secrets/n/a",
			args:    "secret/a", want: "a",
		},
		"an unreadable Secret holds back a custom resource": {
			history: "test.io/ships/n/argo; secrets/n/s junk; -test.io/ships/n/argo; -secrets/n/s",
			args:    "/registry/test.io/ships/n/argo", request: apply, want: "s@ argo@2", incomplete: true,
		},
		"even if it has a successor": {
			history: "test.io/ships/n/argo; secrets/n/s junk; -test.io/ships/n/argo; -secrets/n/s; secrets/n/s owner=test.io/ships/n/argo",
			args:    "/registry/test.io/ships/n/argo", want: "argo", skipped: uncollected, incomplete: true,
		},
		"a controller recreates a ReplicaSet": {
			history: "deployments/n/d; replicasets/n/r owner=deployments/n/d; -replicasets/n/r; deployments/n/d spec.paused=true",
			args:    "rs", skipped: manifest.Controlled,
		},
		"unless its rollout was paused": {
			history: "deployments/n/d spec.paused=true; replicasets/n/r owner=deployments/n/d; -replicasets/n/r; deployments/n/d",
			args:    "rs", want: "r",
		},
		"a Job whose successor has completed": {
			history: `jobs/n/j; -jobs/n/j; jobs/n/j status.conditions=[{"type":"Complete","status":"True"}]; -jobs/n/j`,
			args:    "jobs", request: Request{Revision: 2}, skipped: manifest.Ended,
		},
		"a volume with the data of a later claim": {
			history: "persistentvolumes/v spec.claimRef.name=a; persistentvolumes/v spec.claimRef.name=b; -persistentvolumes/v",
			args:    "pv/v", request: Request{Revision: 2}, skipped: claimedLater, incomplete: true,
		},
		"a certificate request, whatever is included": {
			history: "certificatesigningrequests/r; -certificatesigningrequests/r",
			args:    "csr/r", request: Request{Include: []string{"all"}}, skipped: manifest.Requested, incomplete: true,
		},
		"a quota between pods and workloads": {
			history: "deployments/n/d; resourcequotas/n/q; pods/n/p",
			args:    "all", request: apply, backup: true, want: "p@4 q@3 d@2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			store := serve(t, record(t, tt.history))
			store.Server, store.InUse = !tt.backup, !tt.backup
			p := plan(t, store, tt.args, tt.request)
			var skipped Reason
			for reason := range p.Skipped {
				skipped += reason
			}
			if got := restored(p); got != tt.want || skipped != tt.skipped || (p.Incomplete != nil) != tt.incomplete {
				t.Errorf("restores %q, skips %v, fails with %v; want %q and %q", got, p.Skipped, p.Incomplete, tt.want, tt.skipped)
			}
		})
	}
}

func TestPlanAcrossGap(t *testing.T) {
	t.Parallel()
	const backup = "namespaces/n; secrets/n/a; secrets/n/b"
	server := record(t, backup+"; secrets/n/b; -secrets/n/a; namespaces/n deleting; secrets/n/b; -secrets/n/b; -namespaces/n")
	server.compacted = 7
	if got := restored(plan(t, serve(t, record(t, backup), server), "ns/n", Request{Apply: true})); got != "n@7 a@3 b@5" {
		t.Errorf("restores %q", got)
	}
}

// All deletions in a gap have the same revision, so their order must not decide anything by chance.
func TestPlanForDeletionsInOneGap(t *testing.T) {
	t.Parallel()
	const backup = "deployments/n/d spec.paused=true; replicasets/n/r owner=deployments/n/d"
	server := record(t, backup+"; -replicasets/n/r; -deployments/n/d; secrets/n/s")
	server.compacted = 6
	if p := plan(t, serve(t, record(t, backup), server), "rs", Request{}); p.Skipped[manifest.Controlled] == nil {
		t.Errorf("restores %q without its deleted Deployment", restored(p))
	}
}

// A gap can hide the whole life of a successor, so that one tombstone follows another.
func TestPlanWithConsecutiveTombstones(t *testing.T) {
	t.Parallel()
	const backup = "namespaces/n; secrets/n/s; -secrets/n/s; -namespaces/n"
	server := record(t, backup+"; secrets/n/s; -secrets/n/s")
	server.compacted = 7
	store := serve(t, record(t, backup), server)
	for args, want := range map[string]string{"ns/n": "n s", "secret/s": "s"} {
		if got := restored(plan(t, store, args, Request{Include: []string{"earlier"}})); got != want {
			t.Errorf("%s restores %q, want %q", args, got, want)
		}
	}
}

func TestPlanWithHiddenRanges(t *testing.T) {
	t.Parallel()
	store := serve(t, record(t, "persistentvolumeclaims/n/c spec.volumeName=v; -persistentvolumeclaims/n/c"))
	store.Readable = []past.Range{past.Prefix("/registry/persistentvolumeclaims/n/")}
	store.Reader = query.Restrict(store.Reader, store.Readable, func(string) {})
	p := plan(t, store, "/registry/persistentvolumeclaims/n/c", Request{})
	if restored(p) != "c" || !bytes.Contains(p.Manifests[0].Text, []byte("volumeName: v")) || len(p.Warnings) != 1 {
		t.Errorf("manifests %s, warnings %q", p.Manifests, p.Warnings)
	}
}

// scanCounter counts the scans of a history. It fails those after the first limit.
type scanCounter struct {
	past.Reader
	scans, limit int
}

func (s *scanCounter) Versions(ctx context.Context, sel past.Selection, fn func(*past.Version) error) error {
	if s.scans++; s.scans > s.limit {
		return io.ErrUnexpectedEOF
	}
	return s.Reader.Versions(ctx, sel, fn)
}

// TestScans bounds the number of scans, and checks that none fails unnoticed.
func TestScans(t *testing.T) {
	t.Parallel()
	const history = "namespaces/n; secrets/n/s; persistentvolumeclaims/n/c; jobs/n/j; services/endpoints/n/e; " +
		"namespaces/n deleting; -secrets/n/s; -persistentvolumeclaims/n/c; -jobs/n/j; -services/endpoints/n/e; -namespaces/n"
	for _, tt := range []struct {
		key      string
		revision int64
		scans    int
	}{{"namespaces/n", 0, 6}, {"secrets/n/s", 0, 4}, {"secrets/n/s", 3, 0}} {
		for limit := range tt.scans + 1 {
			store := serve(t, record(t, history))
			store.Reader = &scanCounter{Reader: store.Reader, limit: limit}
			p, err := New(t.Context(), store, Request{Targets: query.Targets{query.KeyTarget("/registry/" + tt.key)}, Revision: tt.revision})
			failed := err != nil || strings.Contains(strings.Join(p.Warnings, ""), io.ErrUnexpectedEOF.Error())
			if failed != (limit < tt.scans) {
				t.Errorf("%+v, with %d scans: failure reported: %t, %v", tt, limit, failed, err)
			}
		}
	}
}

func TestIndexDropsValues(t *testing.T) {
	t.Parallel()
	steps := strings.Repeat("pods/n/p;", 10) + strings.Repeat("pods/n/p deleting;", 10) + "-pods/n/p; pods/n/other"
	p := &planner{Store: serve(t, record(t, steps)), index: make(map[string]history)}
	_, err := p.loadDeleted(t.Context(), past.In(p.under("")...))
	testaid.Must(t, err)
	var kept []int64
	for _, h := range p.index {
		for _, v := range h.versions() {
			if v.value != nil {
				kept = append(kept, v.revision)
			}
		}
	}
	if !slices.Equal(kept, []int64{11, 21}) {
		t.Errorf("the index has the values of the revisions %v", kept)
	}
}

// TestSuggest also checks that each suggested request yields a plan.
func TestSuggest(t *testing.T) {
	t.Parallel()
	const policy = "persistentvolumes/v spec.persistentVolumeReclaimPolicy="
	for steps, want := range map[string]*Request{ // the second version is shown
		"secrets/n/s; secrets/n/s":                                  nil,
		"secrets/n/s; -secrets/n/s":                                 {Apply: true},
		"secrets/n/s; secrets/n/s; secrets/n/s":                     {Revision: 3},
		"secrets/n/s; secrets/n/s; secrets/n/s deleting":            nil,
		"secrets/n/s; secrets/n/s; secrets/n/s type=other":          nil,
		"namespaces/n; namespaces/n; namespaces/n":                  {Revision: 3, NoContents: true},
		"namespaces/n; namespaces/n deleting; -namespaces/n":        {Revision: 2, Apply: true},
		policy + "Delete;" + policy + "Delete;" + policy + "Retain": nil,
	} {
		m := record(t, steps)
		store := serve(t, m)
		var versions []*query.Entry
		for _, v := range m.versions {
			versions = append(versions, store.ParseKey(&v))
		}
		if got := Suggest(store, versions, 1); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", steps, got, want)
		} else if got != nil && restored(plan(t, store, versions[0].Key, *got)) == "" {
			t.Errorf("%s: the suggestion restores nothing", steps)
		}
	}
}
