package sqllog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Only the id of the batch that an instance read last proves that the next batches follow it,
// and not another one that replaced it in a failover or a restore. If compaction has deleted
// that batch, the instance continues only if it has stayed connected to the same data.
// Otherwise it would merge two histories, and its next compaction would delete live records.

// absence is a gap between two reports in which the database may have been replaced. It is
// less than logstate.ReaderTerm, because a standby may have missed the last report.
const absence = 2 * idleReportInterval

// presence knows whether an instance has been absent since its history was last confirmed.
type presence struct {
	mu       sync.Mutex
	reported time.Time
	lapsed   bool
}

func (p *presence) report() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lapsed = p.lapsed || !p.reported.IsZero() && time.Since(p.reported) > absence
	p.reported = time.Now()
}

func (p *presence) confirm() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lapsed = false
}

func (p *presence) wasAbsent() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lapsed || time.Since(p.reported) > absence
}

// continues reports whether p itself suffices to tell if it continues the batches before t.
func (l *Log) continues(t *Tail, p *Page) bool {
	switch {
	case t.Next > 0 || t.After == 0 || t.After != t.Past.Given.Position || t.After >= p.Head || p.Epoch != t.Past.Epoch:
		return true
	case len(p.Previous) > 0: // Tail compares it
		l.presence.confirm()
		return true
	}
	return false
}

// checkContinuity returns an error if p may not continue the batches that were read before t.
func (l *Log) checkContinuity(ctx context.Context, t *Tail, p *Page) error {
	if l.continues(t, p) {
		return nil
	}
	switch name, err := l.Name(ctx); {
	case err != nil:
		return err
	case name != l.loadedName:
		return &LostError{Cause: errors.New("it has the data of another store")}
	case l.presence.wasAbsent():
		return fmt.Errorf("%w: position %d was deleted while this instance was cut off", eventlog.ErrCompacted, t.After)
	}
	// A dump of this store has its name, and can be restored without an absence.
	id, err := l.queryTablesID(ctx)
	if err == nil && id != l.tablesID {
		err = fmt.Errorf("%w: the tables were restored from a dump without position %d", eventlog.ErrCompacted, t.After)
	}
	return err
}

func (l *Log) queryTablesID(ctx context.Context) (id int64, err error) {
	if l.SQL.TablesID != "" {
		err = l.QueryRow(ctx, l.SQL.TablesID).Scan(&id)
	}
	return id, err
}
