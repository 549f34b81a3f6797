package sqlite

import (
	"errors"
	"os"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
)

// receipts writes a sqlitefile.Receipt for each commit of batches. It has a separate descriptor
// of the journal, so that a commit does not wait for the fsync of an entry. The fields belong to
// the holder of writer's token.
type receipts struct {
	journal *os.File // nil before the first receipt
	shm     *os.File // closed after the connections: closing it releases SQLite's locks (POSIX)
	warned  bool
}

// writeReceipt cannot fail the commit, which is durable already.
func (l *Log) writeReceipt() {
	if l.sync != SynchronousFull { // a power cut may undo the commit
		return
	}
	r := &l.receipts
	err := r.open(l.path)
	if err == nil {
		err = sqlitefile.WriteReceipt(r.journal, r.shm, eventlog.Position(l.head.position.Load()))
	}
	if err != nil && !space.IsFull(err) && !r.warned {
		r.warned = true
		l.logger.WithError(err).Warn("cannot record commits in the journal: damage to the WAL may go unnoticed after a crash")
	}
}

func (r *receipts) open(path string) (err error) {
	if r.shm == nil {
		if r.shm, err = os.Open(path + "-shm"); err != nil {
			return err
		}
	}
	if r.journal == nil {
		r.journal, err = os.OpenFile(path+journalSuffix, os.O_WRONLY|os.O_CREATE, 0o600)
	}
	return err
}

func (r *receipts) close() (err error) {
	for _, f := range []*os.File{r.journal, r.shm} {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}
