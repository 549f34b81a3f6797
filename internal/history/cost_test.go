package history_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undelete"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/aged"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/internal/web"
	"github.com/keelson-io/keelson/internal/web/webdata"
)

// counted notes which segments are read.
type counted struct {
	archive.Blobs
	names map[string]bool
}

func (c *counted) Slice(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	c.names[name] = true
	return c.Blobs.Slice(ctx, name, offset, length)
}

// delivered counts the values that reach a command.
type delivered struct {
	past.Reader
	values int
}

func (d *delivered) count(fn func(*past.Version) error) func(*past.Version) error {
	return func(v *past.Version) error {
		if v.Value != nil || v.Before != nil {
			d.values++
		}
		return fn(v)
	}
}

func (d *delivered) Versions(ctx context.Context, s past.Selection, fn func(*past.Version) error) error {
	return d.Reader.Versions(ctx, s, d.count(fn))
}

func (d *delivered) Live(ctx context.Context, s past.Selection, revision int64, fn func(*past.Version) error) error {
	return d.Reader.Live(ctx, s, revision, d.count(fn))
}

// TestCost counts the values that questions read from a day of 4,000 versions.
func TestCost(t *testing.T) {
	tier.Gate(t)
	ctx, cfg := t.Context(), config(t)
	day, err := aged.Generate(ctx, cfg, aged.Small)
	testaid.Must(t, err)
	src, err := registry.Directory(cfg.DataDir).Source(ctx, driver.SourceOptions{Logger: cfg.Logger})
	testaid.Must(t, err)
	blobs := &counted{Blobs: archive.InDirectory(cfg.DataDir), names: make(map[string]bool)}
	r, err := past.WithArchive(ctx, past.OfSource(src, snapshot.Aside{}, nil), blobs, snapshot.Aside{})
	testaid.Must(t, err)
	defer func() { testaid.Must(t, r.Close()) }()
	reader := &delivered{Reader: r}
	o := &query.Store{Reader: reader, Prefix: "/registry/", InUse: true, Server: true, Options: query.Options{Namespace: aged.Namespace}}
	reads := func(question string, most int, right bool, err error) {
		t.Helper()
		if reader.values > most || !right || err != nil {
			t.Errorf("%s reads %d values, want at most %d; the answer is right: %v, %v", question, reader.values, most, right, err)
		}
		reader.values = 0
	}
	namespace, err := o.FindOrDefault(ctx, nil)
	testaid.Must(t, err)

	selection, lines := namespace.Selection(), 0
	selection.Since = day.End.Add(-4 * time.Hour)
	_, err = o.Log(ctx, selection, true, func(part []*query.LogLine) error {
		lines += len(part)
		return nil
	})
	reads("log", lines, lines > 100, err)

	var edits [2][]int64 // from all versions, and from the index
	for i := range edits {
		reader.values = 0
		_, err = o.Log(ctx, past.In(past.Prefix("/registry/")), i == 0, func(part []*query.LogLine) error {
			for _, line := range part {
				if (len(line.Fields) > 0 || line.Change != "changed") && line.DropStatus() {
					edits[i] = append(edits[i], line.Revision)
				}
			}
			return nil
		})
	}
	reads("log --no-status", 2*len(edits[0]), slices.Equal(edits[0], edits[1]), err)

	revision, err := o.RevisionAt(ctx, selection.Since, false, 0, t.Errorf)
	reads("--at", 0, revision > 3000, err)
	testaid.Must(t, r.Live(ctx, namespace.Selection(), revision, func(*past.Version) error { return nil })) // lists the keys, once
	clear(blobs.names)
	differing, err := (&query.Diff{First: o, Second: o, Revision: [2]int64{revision}}).Differing(ctx, namespace)
	reads("diff", 200, len(differing) > 10, err)
	if len(blobs.names) > 4 {
		t.Errorf("the last four hours take %d segments", len(blobs.names))
	}

	deletions, err := undelete.Recent(ctx, o, past.In(past.Prefix("/registry/")))
	reads("the list of deletions", 60, len(deletions) == 2, err)
	targets, err := o.Find(ctx, []string{"ns/" + aged.Deleted})
	testaid.Must(t, err)
	plan, err := undelete.New(ctx, o, undelete.Request{Targets: targets, Apply: true})
	reads("undelete", 600, err == nil && len(plan.Objects) == 51, err)

	usage, _, _, err := o.Writes(ctx, query.Breakdown{}, time.Time{})
	var total int64
	for _, amount := range usage {
		total += amount.Count
	}
	newest, _ := o.Revisions()
	reads("top", 0, total == newest-1 && usage[[2]string{"kubelet", "leases.coordination.k8s.io"}].Count == int64(day.Leases), err)

	live := make(map[string]bool)
	err = webdata.Load(ctx, o, func(w web.Write) { live[w.Key] = !w.Deleted })
	reads("web", 300, live[aged.Large] && !live["/registry/namespaces/"+aged.Deleted], err)
}
