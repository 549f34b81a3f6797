package past

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// withHistory is a configuration with a history.
func withHistory(dir, name string) embed.Config {
	cfg := embed.DefaultConfig()
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	cfg.Name, cfg.DataDir, cfg.Logger = name, filepath.Join(dir, name), logrus.NewEntry(logger)
	cfg.ListenClientURLs = []string{"unix://" + dir + "/" + name + ".sock"}
	cfg.HistoryRetention = time.Hour
	cfg.BcryptCost = 4
	return cfg
}

func begin(t *testing.T, cfg embed.Config) *embed.Server {
	t.Helper()
	s, err := embed.Start(t.Context(), cfg)
	testaid.Must(t, err)
	t.Cleanup(func() { testaid.Must(t, s.Close()) })
	return s
}

func dial(t *testing.T, s *embed.Server) *clientv3.Client {
	t.Helper()
	c, err := remote.Dial(t.Context(), remote.Config{Endpoints: s.Endpoints()})
	testaid.Must(t, err)
	return c
}

// shop has a deleted key, one that was changed, and one that was created again; all of it is
// compacted. It returns the revision of the first deletion.
func shop(t *testing.T, c *clientv3.Client) int64 {
	t.Helper()
	ctx := t.Context()
	must := func(_ any, err error) { t.Helper(); testaid.Must(t, err) }
	for i := range 3 {
		must(c.Put(ctx, "shop/web", fmt.Sprint("web", i)))
		must(c.Put(ctx, "shop/db", fmt.Sprint("db", i)))
		must(c.Put(ctx, "other", fmt.Sprint(i)))
	}
	gone, err := c.Delete(ctx, "shop/", clientv3.WithPrefix())
	testaid.Must(t, err)
	must(c.Compact(ctx, gone.Header.Revision-3, clientv3.WithCompactPhysical()))
	must(c.Put(ctx, "shop/db", "new"))
	last, err := c.Put(ctx, "other", "last")
	testaid.Must(t, err)
	must(c.Compact(ctx, last.Header.Revision, clientv3.WithCompactPhysical()))
	must(c.Put(ctx, "other", "after"))
	_, err = c.Get(ctx, "shop/web", clientv3.WithRev(gone.Header.Revision-1))
	if !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("other clients get %v", err)
	}
	return gone.Header.Revision
}

// verify holds what r has against what shop has done.
func verify(t *testing.T, r Reader, deleted int64) {
	t.Helper()
	ctx := t.Context()
	defer func() { testaid.Must(t, r.Close()) }()
	if _, compacted := r.Revisions(); compacted != 0 {
		t.Errorf("the history begins at revision %d", compacted)
	}
	var all []string
	sel := In(Prefix("shop/"))
	sel.Before = true
	testaid.Must(t, r.Versions(ctx, sel, func(v *Version) error {
		if time.Since(v.Time) > time.Hour || v.Time.After(time.Now()) {
			t.Errorf("%s at %d has the time %v", v.Key, v.Revision, v.Time)
		}
		text := fmt.Sprintf("%s %s→%s", strings.TrimPrefix(string(v.Key), "shop/"), v.Before, v.Value)
		if v.Deleted {
			text += "gone"
		}
		all = append(all, text)
		return nil
	}))
	want := []string{"web →web0", "db →db0", "web web0→web1", "db db0→db1", "web web1→web2", "db db1→db2", "db db2→gone", "web web2→gone", "db →new"}
	if !slices.Equal(all, want) {
		t.Errorf("the versions are %q, want %q", all, want)
	}
	for revision, want := range map[int64]string{deleted - 1: "db2 web2", deleted - 4: "db1 web1", deleted: "", 0: "new"} {
		var live []string
		testaid.Must(t, r.Live(ctx, In(Prefix("shop/")), revision, func(v *Version) error {
			live = append(live, string(v.Value))
			return nil
		}))
		if got := strings.Join(live, " "); got != want {
			t.Errorf("at revision %d there is %q, want %q", revision, got, want)
		}
	}
}

// TestHistory finds what was compacted in a server, in its data directory, and not in that
// of a server that has turned it off.
func TestHistory(t *testing.T) {
	t.Parallel()
	cfg := withHistory(testaid.ShortDir(t), "s")
	s := begin(t, cfg)
	c := dial(t, s)
	deleted := shop(t, c)
	testaid.Must(t, c.Close())
	live, err := OpenServer(t.Context(), dial(t, s), remote.ReadOptions{})
	testaid.Must(t, err)
	verify(t, live, deleted)
	testaid.Must(t, s.Close())

	offline := func() Reader {
		place := registry.Directory(cfg.DataDir)
		src, err := place.Source(t.Context(), driver.SourceOptions{Logger: cfg.Logger})
		testaid.Must(t, err)
		r, err := WithArchive(t.Context(), OfSource(src, snapshot.Aside{}, nil), place.History(), snapshot.Aside{})
		testaid.Must(t, err)
		return r
	}
	verify(t, offline(), deleted)

	s = begin(t, cfg)
	live, err = OpenServer(t.Context(), dial(t, s), remote.ReadOptions{})
	testaid.Must(t, err)
	verify(t, live, deleted)
	testaid.Must(t, s.Close())

	cfg.HistoryRetention, cfg.DiscardHistory = 0, true
	s = begin(t, cfg)
	for names := []string{""}; len(names) > 0; time.Sleep(time.Millisecond) {
		names, err = filepath.Glob(filepath.Join(cfg.DataDir, "history", "*"))
		testaid.Must(t, err)
	}
	testaid.Must(t, s.Close())
	r := offline()
	if newest, compacted := r.Revisions(); compacted != newest-1 {
		t.Errorf("with the history turned off, it begins at %d of %d", compacted, newest)
	}
	testaid.Must(t, r.Close())
}

// TestHistoryOfNodes: each node has a history of its own.
func TestHistoryOfNodes(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	members := clustertest.NewMembers(dir, "n0", "n1", "n2")
	var nodes []*embed.Server
	for _, m := range members {
		cfg := withHistory(dir, m.Name)
		cfg.Cluster.InitialCluster = members.InitialCluster()
		nodes = append(nodes, begin(t, cfg))
	}
	c := dial(t, nodes[0])
	deleted := shop(t, c)
	testaid.Must(t, c.Close())
	for _, n := range nodes {
		r, err := OpenServer(t.Context(), dial(t, n), remote.ReadOptions{})
		testaid.Must(t, err)
		verify(t, r, deleted)
	}
}

// TestHistoryInDatabase: servers on one database have one history, which has nothing twice.
func TestHistoryInDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, url := range map[string]func(*testing.T) string{
		"postgres": func(t *testing.T) string { return pgtest.ForTest(t).URL("postgres") },
		"mysql":    func(t *testing.T) string { return mytest.ForTest(t).URL("history") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := testaid.ShortDir(t)
			cfg := withHistory(dir, "a")
			cfg.Datastore = url(t)
			other := withHistory(dir, "b")
			other.Datastore = cfg.Datastore
			servers := []*embed.Server{begin(t, cfg), begin(t, other)}
			c := dial(t, servers[0])
			deleted := shop(t, c)
			testaid.Must(t, c.Close())
			for _, s := range servers {
				r, err := OpenServer(t.Context(), dial(t, s), remote.ReadOptions{})
				testaid.Must(t, err)
				verify(t, r, deleted)
			}
			place, err := registry.Place(cfg.Datastore, "")
			testaid.Must(t, err)
			src, err := place.Source(t.Context(), driver.SourceOptions{Logger: cfg.Logger})
			testaid.Must(t, err)
			r, err := WithArchive(t.Context(), OfSource(src, snapshot.Aside{}, nil), place.History(), snapshot.Aside{})
			testaid.Must(t, err)
			verify(t, r, deleted)
			view, err := archive.NewView(t.Context(), place.History(), 0)
			testaid.Must(t, err)
			seen := make(map[int64]bool)
			testaid.Must(t, view.Records(t.Context(), func(r *eventlog.Record) error {
				if seen[r.Seq] {
					t.Errorf("record %d is kept twice", r.Seq)
				}
				seen[r.Seq] = true
				return nil
			}))
		})
	}
}

// TestHistoryIsProtected: who may not read a key does not see what it was.
func TestHistoryIsProtected(t *testing.T) {
	t.Parallel()
	s := begin(t, withHistory(testaid.ShortDir(t), "s"))
	c := dial(t, s)
	shop(t, c)
	ctx := t.Context()
	for _, name := range []string{"root", "reader"} {
		_, err := c.UserAdd(ctx, name, "x")
		testaid.Must(t, err)
		if name != "root" {
			_, err = c.RoleAdd(ctx, name)
			testaid.Must(t, err)
		}
		_, err = c.UserGrantRole(ctx, name, name)
		testaid.Must(t, err)
	}
	_, err := c.RoleGrantPermission(ctx, "reader", "other", "", clientv3.PermissionType(clientv3.PermRead))
	testaid.Must(t, err)
	_, err = c.AuthEnable(ctx)
	testaid.Must(t, err)
	testaid.Must(t, c.Close())
	versions := func(user string, r Range) (n int, err error) {
		client, err := clientv3.New(clientv3.Config{Endpoints: s.Endpoints(), Username: user, Password: "x"})
		testaid.Must(t, err)
		reader := &server{client: client}
		defer func() { testaid.Must(t, reader.Close()) }()
		err = reader.callVersions(ctx, &historypb.VersionsRequest{Ranges: wireRanges([]Range{r}), Query: &historypb.Query{}}, func(resp *historypb.VersionsResponse) error {
			n += len(resp.Versions)
			return nil
		})
		return n, err
	}
	if n, err := versions("root", Prefix("shop/")); err != nil || n == 0 {
		t.Errorf("root gets %d versions, %v", n, err)
	}
	if n, err := versions("reader", Key("other")); err != nil || n == 0 {
		t.Errorf("a reader gets %d versions, %v", n, err)
	}
	for _, r := range []Range{Key("shop/web"), Prefix(""), Prefix("o")} {
		if n, err := versions("reader", r); !errors.Is(rpctypes.Error(err), rpctypes.ErrPermissionDenied) || n > 0 {
			t.Errorf("a reader gets %d versions of %q, %v", n, r, err)
		}
	}
}

// TestCompactedAtFirstRevision: keelson kine creates its store in this state.
func TestCompactedAtFirstRevision(t *testing.T) {
	cfg := withHistory(testaid.ShortDir(t), "a")
	cfg.HistoryRetention = 0
	c := dial(t, begin(t, cfg))
	_, err := c.Compact(t.Context(), 1)
	testaid.Must(t, err)
	put(t, c, "a", "1")
	r, err := OpenServer(t.Context(), c, remote.ReadOptions{})
	testaid.Must(t, err)
	defer func() { testaid.Must(t, r.Close()) }()
	n := 0
	testaid.Must(t, r.Versions(t.Context(), In(Key("a")), func(*Version) error { n++; return nil }))
	if _, compacted := r.Revisions(); n != 1 || compacted != 0 {
		t.Errorf("got %d versions since revision %d, want 1 since 0", n, compacted)
	}
}
