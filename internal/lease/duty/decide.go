package duty

import (
	"slices"
	"time"
)

// Note is what a server tells the others. It must fit into a small packet, which a sick link still carries.
type Note struct {
	Stuck []Kind `json:"stuck,omitempty"` // only of the holder; it asks the others for trials
	Able  []Kind `json:"able,omitempty"`  // the holder's other duties, or the trials that have passed
}

// Outdoes reports whether a server would do better than the holder, at the most important duty in which they differ.
func (n Note) Outdoes(holder Note) bool {
	for _, kind := range kinds {
		able := slices.Contains(n.Able, kind)
		switch {
		case able && slices.Contains(holder.Stuck, kind):
			return true
		case !able && slices.Contains(holder.Able, kind):
			return false
		}
	}
	return false
}

// failedTrials is how many trials in a row the holder must fail while another server passes them.
const failedTrials = 3

// trouble is what the holder has observed of a stuck duty, since another server first passed its trial.
type trouble struct {
	failed      int           // its own latest trials, in a row
	unexplained time.Duration // for how long they have passed, in total
}

// These are the times for which a server that has resigned counts as unable.
const (
	shortBar = 10 * time.Minute
	longBar  = 24 * time.Hour // its trial proves nothing, and every server may be like that
)

// situation is the holder's view.
type situation struct {
	own      Note
	others   []Note
	troubles map[Kind]trouble
	resigned time.Duration // since it last did
}

// decide returns the duties for which the holder resigns, each with its bar, or nil if it keeps the role.
func (s situation) decide() map[Kind]time.Duration {
	bars, proven := make(map[Kind]time.Duration), Note{Able: s.own.Able}
	for kind, t := range s.troubles {
		switch {
		case t.failed >= failedTrials:
			bars[kind] = shortBar
		case t.unexplained >= patience[kind]:
			bars[kind] = longBar
		default:
			continue
		}
		proven.Stuck = append(proven.Stuck, kind)
	}
	if s.resigned < shortBar || !slices.ContainsFunc(s.others, func(n Note) bool { return n.Outdoes(proven) }) {
		return nil
	}
	return bars
}
