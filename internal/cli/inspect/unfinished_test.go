package inspect_test

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// interruption says how far a compaction has come.
type interruption struct {
	first   bool // no compaction has finished before it
	saved   bool // the history has one of the versions that it frees
	deleted bool // the log has deleted that version
	raised  bool // it has raised the revision, and the history has not marked that gap
}

// TestUnfinishedCompaction: without a server, commands read the whole history, although the
// last compaction has not reached it. They claim none across a lost version or an unmarked gap.
func TestUnfinishedCompaction(t *testing.T) {
	t.Parallel()
	for name, at := range map[string]interruption{
		"nothing saved": {}, "partly saved": {saved: true}, "the first": {first: true},
		"deleted unsaved": {deleted: true}, "raised": {raised: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testUnfinishedCompaction(t, "", at)
		})
	}
}

func TestUnfinishedCompactionInDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, url := range map[string]func(*testing.T) string{
		"postgres": func(t *testing.T) string { return pgtest.ForTest(t).URL("postgres") },
		"mysql":    func(t *testing.T) string { return mytest.ForTest(t).URL("history") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testUnfinishedCompaction(t, url(t), interruption{})
		})
	}
}

func testUnfinishedCompaction(t *testing.T, url string, at interruption) {
	flags := []string{"--history-retention=1h"}
	if url != "" {
		flags = append(flags, "--datastore="+url)
	}
	server := clitest.NewServer(t, flags...)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, server.Endpoint)}
	for _, name := range []string{"early", "late", "last"} {
		s.Object("/registry/configmaps/shop/"+name, "v1", "ConfigMap", "", `,"data":{"k":"precious"}`)
		s.Remove("/registry/configmaps/shop/" + name)
		if name == "early" && !at.first {
			s.CompactAll()
		}
	}
	s.Set("/last", "")
	server.Stop(syscall.SIGTERM)

	from := filepath.Join(server.Dir, "data")
	place := registry.Directory(from)
	if url != "" {
		var err error
		place, err = registry.Place(url, "")
		testaid.Must(t, err)
		from = url
	}
	interruptCompaction(t, place, "/registry/configmaps/shop/late", at)

	source := " -n shop --from=" + from
	for _, name := range []string{"early", "late", "last"} {
		if at.deleted || at.raised {
			prints(t, clitest.ExitFailed, "undelete cm/"+name+source, "not found")
			continue
		}
		prints(t, clitest.ExitOK, "undelete cm/"+name+source, "precious")
		prints(t, clitest.ExitOK, "log cm/"+name+source, "created", "deleted")
	}
	if url == "" && !at.deleted && !at.raised {
		source = " -n shop --from=" + purgeAsCopy(t, from, "/registry/configmaps/shop/early")
		prints(t, clitest.ExitFailed, "undelete cm/early"+source)
		prints(t, clitest.ExitOK, "undelete cm/late"+source, "precious")
	}
}

// purgeAsCopy sets the data in dir aside as a restore does, purges a deleted key from that copy, and returns it.
func purgeAsCopy(t *testing.T, dir, key string) string {
	t.Helper()
	kept := restore.KeptName(filepath.Dir(dir), 1, "")
	testaid.Must(t, os.Rename(dir, kept))
	purges := purge.List{{Ranges: pack.Ranges{{From: key, End: key + "\x00"}}, Revision: 100, Time: time.Now().Add(time.Minute)}}
	deleted := func(context.Context, string) (copies.Served, error) { return copies.Served{Deleted: true}, nil }
	if left := copies.Purge(t.Context(), filepath.Dir(dir), purges, nil, deleted); len(left) > 0 {
		t.Fatalf("the purge leaves %v", left)
	}
	return kept
}

// interruptCompaction compacts a stopped server's data at its newest revision. It saves or deletes at most the put of key.
func interruptCompaction(t *testing.T, place driver.Location, key string, at interruption) {
	t.Helper()
	ctx := t.Context()
	cfg := driver.Config{Name: "default", Cluster: embed.DefaultConfig().NodeConfig(), Logger: sharedtest.Quiet()}
	backend, err := place.Open(ctx, &cfg, nil)
	testaid.Must(t, err)
	defer backend.Close()
	opened, err := backend.Open(ctx, nil)
	testaid.Must(t, err)
	log := opened.Log
	defer log.Close()
	var freed []int64
	var compacted int64
	head, err := log.Load(ctx, func(r *eventlog.Record) error {
		if r.Kind == eventlog.KindPut && string(r.Key) == key {
			freed = append(freed, r.Seq)
		}
		if r.Kind == eventlog.KindCompact {
			compacted = r.Revision.Main
		}
		return nil
	})
	testaid.Must(t, err)
	if at.raised {
		head.Revision += bump.Failover
		sharedtest.AppendPut(t, log, &head, bump.Key)
	}
	testaid.Must(t, log.Append(ctx, &eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position, Records: []eventlog.Record{{
		Seq: head.Seq + 1, Position: head.Position + 1, Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: head.Revision},
	}}}))
	if at.saved {
		history := archive.New(place.History(), archive.Options{Retention: time.Hour, MaxBytes: 1 << 20, Logger: sharedtest.Quiet()})
		history.Begin(ctx, head.Revision, compacted, true)
		history.Save(ctx, log, archive.Freed{Compacted: head.Revision, Seqs: freed})()
	}
	if at.deleted {
		testaid.Must(t, log.Compact(ctx, freed))
	}
}
