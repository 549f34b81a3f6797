package sqllog_test

import (
	"context"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// TestCommitterLeavesSlowBorrower: a call that has borrowed the committer's connection, and then
// waits for a lock, holds up no write. The next connection stays the committer's, whatever else uses the pool.
func TestCommitterLeavesSlowBorrower(t *testing.T) {
	t.Parallel()
	d := sharedServer(t, "postgres").fresh()
	log := d.load(t, d.url(d.name), sharedtest.Quiet())
	d.exec(t, "ALTER TABLE NAME.log ADD pid int DEFAULT pg_backend_pid()")
	var head eventlog.Head
	sharedtest.AppendPut(t, log, &head, "a")
	sharedtest.AppendPut(t, log, &head, "a")
	count := func(query string) (n int) {
		testaid.Must(t, d.admin.QueryRow(d.expand(query)).Scan(&n))
		return n
	}

	lock, err := d.admin.BeginTx(t.Context(), nil)
	testaid.Must(t, err)
	_, err = lock.Exec(d.expand("SELECT FROM NAME.kept FOR UPDATE"))
	testaid.Must(t, err)
	compacted := make(chan error, 1)
	go func() { compacted <- log.Compact(context.Background(), []int64{1}) }()
	testaid.Eventually(t, "the compaction waits", func() bool {
		return count(`SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%"NAME".kept%'`) > 0
	})
	sharedtest.AppendPut(t, log, &head, "b")
	testaid.Must(t, lock.Rollback())
	testaid.Must(t, <-compacted)

	const writes = 30
	for range writes {
		var reads sync.WaitGroup
		for range 6 {
			reads.Go(func() { _, _, _ = log.Records(t.Context(), []int64{2}) })
		}
		reads.Wait()
		sharedtest.AppendPut(t, log, &head, "c")
	}
	// On a busy machine, periodic work may be a slow borrower, too.
	if n := count("SELECT count(*) FROM NAME.log a JOIN NAME.log b ON b.seq = a.seq + 1 WHERE a.seq > 2 AND a.pid <> b.pid"); n > 2 {
		t.Errorf("%d writes changed the connection %d times", writes, n)
	}
}
