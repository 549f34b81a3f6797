package datadir

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/lease/deadlines"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

var _ deadlines.Keeper = (*aloneLog)(nil)

// Term implements deadlines.Keeper. A single server stays in one term across restarts, until an older release has run and deleted
// the file with its number. The file is not synced: without it, leases only get their full TTL.
func (l *aloneLog) Term(context.Context) (deadlines.Term, error) {
	path := filepath.Join(l.store.dir, layout.LessorTerm)
	var number uint64
	text, _ := smallfile.Read(path, 64) // an unreadable file counts as missing
	if _, err := fmt.Sscanf(string(text), "%x\n", &number); err == nil {
		return deadlines.Term{Number: number, Previous: number}, nil
	}
	number = rand.Uint64()
	if err := os.WriteFile(path, fmt.Appendf(nil, "%016x\n", number), 0o600); err != nil {
		l.store.log.WithError(err).Warn("the next start will give every lease its full TTL")
	}
	return deadlines.Term{Number: number}, nil
}

// Confirm implements deadlines.Keeper: the lock of the directory keeps other servers out.
func (*aloneLog) Confirm(context.Context) (bool, error) { return true, nil }
