package continuous

import (
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
)

// The hints of the code that reads the format, and of attach. That code itself names no flag or command.
const (
	hintOwnLocation   = ": if that was a restore drill, stop it and restart this server; otherwise give each datastore its own --continuous-backup"
	hintDrill         = ". To make this server its replacement, stop that server, and delete %s in the backup's location. For a separate cluster, start again with an empty data directory and another backup location"
	hintRunning       = ": stop the one that should not run. This server takes over when the other has stopped"
	hintEncrypt       = ": set --backup-encrypt-to, or set --continuous-backup to an empty location to ship unencrypted"
	hintRemains       = ". Put the missing objects back, or, to start without data, set --continuous-backup to an empty location"
	hintEarlier       = "; if keelson snapshot status shows an earlier timeline, keelson restore and keelson get select it with --timeline"
	hintTimelines     = ": keelson snapshot status lists the timelines"
	hintWindow        = ", which keelson snapshot status shows"
	hintUnconditional = ", so two servers could overwrite each other's backup: use other storage, or --snapshot-schedule"
	hintClock         = ": instead of the time, use --revision=%d if the clock was ahead and then corrected, or --revision=%d if it fell behind"
)

func useRestore(timeline, revision int64) string {
	return fmt.Sprintf("use keelson restore with --timeline=%d --revision=%d", timeline, revision)
}

// withLastRestorable adds the state at which err has stopped s.
func (s *Source) withLastRestorable(err error) error {
	return advice.Hint(stoppedError{err, s.state.Revision}, "; the last revision before it that can be restored is %d, from %s: %s",
		s.state.Revision, s.Time.Format(time.RFC3339), useRestore(s.Timeline, s.state.Revision))
}

// Lacks returns a warning if the previous timeline may have writes that t lost by accident, or else "".
func (t Timeline) Lacks(previous Timeline) string {
	switch {
	case !t.Restorable() || !previous.Restorable() || previous.unusedRestore() || t.Reason == reasonChosen:
	case previous.Newest.Revision > t.Newest.Revision && t.Reason != reasonRestored:
		return fmt.Sprintf("timeline %d reaches revision %d, but a server then started on older data: "+
			"to restore the higher revision, use keelson restore with --timeline=%[1]d", previous.Number, previous.Newest.Revision)
	case t.Reason == reasonRestored && t.start.Data != "" && t.start.Data == previous.tip.Data: // a restore renames the data
		return fmt.Sprintf("timeline %d began with repaired data, which may lack writes that timeline %d has, up to revision %d, from %s: "+
			"to restore that state, without the changes since the repair, use keelson restore with --timeline=%[2]d",
			t.Number, previous.Number, previous.Newest.Revision, previous.Newest.Time.Format(time.RFC3339))
	case t.Reason == reasonDiverged: // at any revision: a failover raises it, and an old copy catches up
		return fmt.Sprintf("timeline %d began with data that may lack writes that timeline %d has, up to revision %d: "+
			"to restore that state, without the later changes, use keelson restore with --timeline=%[2]d", t.Number, previous.Number, previous.Newest.Revision)
	}
	return ""
}

// Losses returns the warnings of Lacks for a backup's timelines, except those that a later timeline
// has outdated: by then, the operator has gone back to the right data, or has restored a state.
func Losses(all []Timeline) (warnings []string) {
	for i := 1; i < len(all); i++ {
		previous, t := all[i-1], all[i]
		outdated := slices.ContainsFunc(all[i+1:], func(later Timeline) bool {
			if previous.Newest.Revision > t.start.Revision {
				return later.Restorable() && later.Newest.Revision >= previous.Newest.Revision
			}
			return later.Restorable() && later.Reason == reasonRestored && later.start.Data != t.tip.Data // a repair keeps the name
		})
		if warning := t.Lacks(previous); warning != "" && !outdated {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}

// reportMissed logs the writes of the previous timeline that the data of a new one lacks by accident.
func (s *Shipper) reportMissed(reason string, previous Timeline) {
	how := restoreAdvice(fmt.Sprint(" with --timeline=", previous.Number))
	switch {
	case reason == reasonDiverged && previous.Restorable() && !previous.unusedRestore():
		s.Log.Errorf("the continuous backup has writes that this server's data lacks: timeline %d reaches revision %d. "+
			"If the server runs on an old copy of the data by mistake, stop it and start it on the right data. If the writes are lost, you can %s",
			previous.Number, previous.Newest.Revision, how)
	case reason != reasonRestored || !s.Seed.missed(s.name, previous):
	case s.Seed.Parent.Timeline == 0:
		s.Log.Warnf("this data was restored from a snapshot at revision %d, but timeline %d of the continuous backup reaches revision %d. To get the later writes, %s",
			s.Seed.Parent.Revision, previous.Number, previous.Newest.Revision, how)
	default:
		s.Log.Errorf("another server shipped writes after this data was restored from revision %d, so they are missing here: timeline %d reaches revision %d. "+
			"To get them, %s",
			s.Seed.Parent.Revision, previous.Number, previous.Newest.Revision, how)
	}
}

// restoreAdvice says how to replace a server's data with a restore that has these flags.
func restoreAdvice(with string) string {
	return "stop all servers and run keelson restore" + with + ", which first counts the keys that you would lose, and keeps a copy"
}
