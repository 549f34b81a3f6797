package past

import (
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/history/historypb"
)

// ErrGap means that a revision or a time lies within a Gap.
var ErrGap = errors.New("it is in a gap of the history")

// Gap is where a store's revision has jumped, as after a failover or a restore. The states at After
// and at Until are exact. Writes between them are lost, discarded or unknown.
type Gap struct {
	After, Until int64
	Began        time.Time // the last time known to have the state at After; zero if unknown
	Ended        time.Time // the first time known to have the state at Until
}

// Refuse returns the ErrGap for a moment within g.
func (g Gap) Refuse(moment string) error {
	return fmt.Errorf("%s: %w, as after a failover or a restore; select revision %d for the state before the gap, or %d for the state after it",
		moment, ErrGap, g.After, g.Until)
}

// jumps are the gaps of a retained history, in order.
type jumps []Gap

func jumpsOf(messages []*historypb.Gap) (all jumps) {
	for _, g := range messages {
		all = append(all, Gap{g.After, g.Until, timeOf(g.Began), timeOf(g.Ended)})
	}
	return all
}

// check refuses a revision whose state is unknown.
func (all jumps) check(revision int64) error {
	for _, g := range all {
		if g.After < revision && revision < g.Until {
			return g.Refuse(fmt.Sprint("revision ", revision))
		}
	}
	return nil
}

// mark sets Unseen if v was written within a gap.
func (all jumps) mark(v *Version) {
	for _, g := range all {
		if g.After < v.Revision && v.Revision <= g.Until {
			v.Unseen = g.After
			if v.Time.IsZero() {
				v.After, v.Until = g.Began, g.Ended
			}
		}
	}
}

func (all jumps) report(sel Selection) {
	if sel.Gap == nil {
		return
	}
	for _, g := range all {
		sel.Gap(g)
	}
}
