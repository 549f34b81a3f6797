package store

import (
	"errors"
	"fmt"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
)

func TestStepAfterSetback(t *testing.T) {
	stale, unknown := eventlog.ErrStale, fmt.Errorf("%w: %w", eventlog.ErrUnknown, eventlog.ErrStale)
	for name, c := range map[string]struct {
		setback
		step step
		mode mode
	}{
		"behind, without turns":       {setback{mode: plain, err: stale}, catchUp, plain},
		"a value was compacted":       {setback{mode: plain, err: eventlog.ErrCompacted}, catchUp, plain},
		"a plain append has lost":     {setback{mode: plain, err: stale, competes: true}, repeat, inTurn},
		"a rebase has lost":           {setback{mode: rebased, err: stale, competes: true}, repeat, inTurn},
		"a turn has lost":             {setback{mode: inTurn, err: stale, competes: true}, catchUp, plain},
		"lost once":                   {setback{err: errNotFound, requests: 2, lost: 1}, catchUp, plain},
		"lost twice":                  {setback{err: errNotFound, requests: 2, lost: 2}, halve, plain},
		"lost twice, alone":           {setback{err: errNotFound, requests: 1, lost: 2}, catchUp, plain},
		"rejected":                    {setback{err: eventlog.ErrRejected, requests: 2}, halve, plain},
		"rejected, alone":             {setback{err: eventlog.ErrRejected, requests: 1}, fail, plain},
		"too bulky":                   {setback{mode: inTurn, err: errTooBulky, requests: 2, competes: true}, halve, plain},
		"too bulky, alone":            {setback{mode: inTurn, err: errTooBulky, requests: 1, competes: true}, catchUp, plain},
		"the disk has just filled":    {setback{err: eventlog.ErrFull, requests: 2, diskFilled: true}, repeat, plain},
		"the disk was full before":    {setback{err: eventlog.ErrFull, requests: 2}, fail, plain},
		"behind, and the disk filled": {setback{err: stale, diskFilled: true}, catchUp, plain},
		"it may be in the log":        {setback{err: unknown, requests: 2, lost: 2, competes: true}, fail, plain},
		"the log has failed":          {setback{err: errors.Join(eventlog.ErrFailed, eventlog.ErrCompacted), competes: true}, fail, plain},
		"the database is away":        {setback{err: errors.New("no connection"), requests: 2, competes: true}, fail, plain},
	} {
		if step, mode := c.next(); step != c.step || mode != c.mode {
			t.Errorf("%s: step %d in mode %d, want step %d in mode %d", name, step, mode, c.step, c.mode)
		}
	}
}
