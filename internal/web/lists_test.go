package web

import (
	"context"
	"errors"
	"fmt"
	"html"
	"net/url"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPageOfScan(t *testing.T) {
	const size = 3
	for _, total := range []int{0, 1, size, size + 1, keptPages * size, keptPages*size + 1, 100} {
		var all []int
		for i := range total {
			all = append(all, i)
		}
		for page := range total/size + 3 {
			at, scans := pager{&url.URL{Path: "/x", RawQuery: fmt.Sprint("page=", page)}, mainList, size}, 0
			got, err := pageOfScan(at, func(yield func(int)) error {
				for i := range total + scans { // the history grows between two scans
					yield(i)
				}
				scans++
				return nil
			})
			want := pageOf(at, reversed(all))
			if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("page %d of %d rows is %v, %v; want %v", page, total, got, err, want)
			}
			if scans > 1 && want.To <= keptPages*size {
				t.Errorf("page %d of %d rows takes %d scans", page, total, scans)
			}
		}
	}
}

// deletionsIn returns the deletions of n objects, each with its own revision after from.
func deletionsIn(namespace string, from int64, n int) (writes []Write) {
	for i := range n {
		writes = append(writes, Write{Item: write(namespace, fmt.Sprint("gone-", i), 0).Item, Revision: from + int64(i) + 1, Deleted: true})
	}
	return writes
}

// walk follows the links to the next page, and returns the names in the rows.
func (b *browser) walk(path string) (names []string) {
	b.t.Helper()
	name, next := regexp.MustCompile(`<span class="word" title="(.*?)"`), regexp.MustCompile(`rel="next" href="\.(.*?)"`)
	for range 1000 {
		_, page := b.get(path, nil)
		for _, m := range name.FindAllStringSubmatch(page, -1) {
			names = append(names, m[1])
		}
		link := next.FindStringSubmatch(page)
		if link == nil {
			return names
		}
		path = html.UnescapeString(link[1])
	}
	b.t.Fatalf("the pages do not end: %s", path)
	return nil
}

// TestListsBeyondTheCache: the pages of a list have each row once, whether it comes from memory or from the history.
func TestListsBeyondTheCache(t *testing.T) {
	const n = 3 * maxFeed
	oneRevision := deletionsIn("shop", 1, n)
	for i := range oneRevision {
		oneRevision[i].Revision = 2
	}
	for name, writes := range map[string][]Write{"one by one": deletionsIn("shop", 1, n), "at once": oneRevision} {
		var want []string
		for _, w := range slices.Backward(writes) {
			want = append(want, w.Name)
		}
		b := open(t, &store{writes: writes}, Options{}).enter()
		for _, path := range []string{"/changes?deleted", "/changes?deleted&namespace=shop", "/objects", "/objects?q=gone"} {
			if got := b.walk(path); !slices.Equal(got, want) {
				t.Errorf("%s: %s has %d of %d rows, or another order", name, path, len(got), n)
			}
		}
		if x := b.page.index.Load(); len(x.recent[deletions]) > maxFeed || len(x.described.known) > maxFeed+perPage {
			t.Errorf("%s: %d rows and %d descriptions stay in memory", name, len(x.recent[deletions]), len(x.described.known))
		}
	}
}

// TestWhenListsReadTheHistory has a row for each case of Page.list.
func TestWhenListsReadTheHistory(t *testing.T) {
	writes := slices.Concat(deletionsIn("blog", 1, 1), deletionsIn("shop", 2, 2*maxChanges))
	sampled := write("shop", "web", 1000)
	sampled.Deferred = true
	for _, tt := range []struct {
		path       string
		compacted  int64
		unreadable error
		scans      int64
		want       []string
	}{
		{"/changes?deleted", 0, nil, 0, []string{">1 to 100<", `rel="next"`, `!rel="last"`}},
		{"/changes?deleted&page=2", 0, nil, 1, []string{"101 to 200 of 501"}},
		{"/changes?deleted&namespace=blog", 0, nil, 0, []string{">gone-0<", `!rel="next"`}},
		{"/changes?deleted&page=2", 400, nil, 0, []string{"101 to 200 of 251"}},
		{"/changes?deleted&page=9", 100, nil, 1, []string{"401 to 403 of 403", "compacted; a backup"}}, // only the index has blog
		{"/objects?q=gone-7", 0, nil, 1, []string{">gone-7<", "!No objects found", "!may be incomplete"}},
		{"/objects?q=gone-7", 0, errors.New("broken"), 1, []string{"!No objects found", "Read the whole history", "!broken"}},
		{"/changes?deleted&page=2", 0, errors.New("broken"), 1, []string{"cannot be read: broken", "page=2\">Read the whole history"}},
		{"/changes", 0, nil, 0, []string{">web<", "page=1\">Read the whole history"}},
		{"/changes?page=1", 0, nil, 1, []string{">web<", "!may be incomplete"}},
	} {
		s := &store{writes: append(slices.Clone(writes), sampled), unreadable: tt.unreadable}
		b := open(t, s, Options{}).enter()
		b.page.opt.Compacted.Store(tt.compacted)
		b.has(tt.path, tt.want...)
		if got := s.scans.Load(); got != tt.scans {
			t.Errorf("%s, compacted at %d: %d scans, want %d", tt.path, tt.compacted, got, tt.scans)
		}
	}
}

// hourly is a History with one operation.
type hourly struct{ at time.Time }

func (h hourly) Timeline(context.Context, TimelineQuery) (*Timeline, error) {
	if time.Since(h.at) > time.Hour {
		return new(Timeline), nil
	}
	return &Timeline{Operations: []Operation{{Change: Change{At: h.at}}}}, nil
}

func TestLastHourOfQuietStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, err := New(t.Context(), &store{}, Options{Live: true, History: hourly{time.Now()}})
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []int{1, 0} {
			time.Sleep(31 * time.Minute)
			if latest, _ := p.latestTimeline(t.Context(), 1); len(latest.Found.Operations) != want {
				t.Errorf("the last hour has %d operations, want %d", len(latest.Found.Operations), want)
			}
		}
	})
}
