package hostselect

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
)

// CannotStart introduces Selection.Refusal.
const CannotStart = "servers cannot start on these hosts: "

// stopOthers does not say which host to stop, since this instance may be the one on the stale host.
const stopOthers = ": stop every host except the real primary"

var errNotPromoted = errors.New("the server is a replica whose writes would never reach the primary: to promote it, stop its replication")

func (h *host) String() string { return fmt.Sprintf("%s (revision %d)", h.name, h.head.Revision) }

func errNoHost(hosts []*host) (all error) {
	for _, h := range hosts {
		cause := h.err
		if cause == nil {
			cause = cmp.Or(h.Excluded, h.Unwritable)
		}
		all = errors.Join(all, fmt.Errorf("%s: %w", h.name, cause))
	}
	return all
}

func errDiverged(hosts []*host) error {
	var names []string
	for _, h := range hosts {
		names = append(names, h.String())
	}
	return fmt.Errorf("database hosts %s accept writes and their data has diverged"+stopOthers, strings.Join(names, " and "))
}

func errCompacted(current, best *host) error {
	return fmt.Errorf("database hosts %v and %v both accept writes and may have diverged, "+
		"but %s has compacted the records that would show it"+stopOthers, current, best, best.name)
}

func errInUse(best, used *host) error {
	return fmt.Errorf("database hosts %v and %v both accept writes, and it is unclear which one instances are using "+
		"(%s has more recent reports from them, but may have inherited those)"+stopOthers, best, used, used.name)
}

// errReplicaAhead advises promoting the replica only if that loses nothing: an old primary often comes back read-only.
func errReplicaAhead(replica, primary *host, log relation) error {
	cause := replica.Unwritable.Error()
	if replica.head.Epoch != primary.head.Epoch || log == same || log == ahead {
		return fmt.Errorf("database host %s, which keelson cannot write to (%s): if you restored a backup to %s, let %s catch up or stop it; "+
			"otherwise make %[4]s the primary, or stop it to give up its newer writes", lag(primary, replica), cause, primary.name, replica.name)
	}
	has := "has"
	if log == unknown {
		has = "may have"
	}
	return fmt.Errorf("database host %v accepts writes and %v does not (%s), but each %s writes that the other lacks"+
		stopOthers+", which must accept writes", primary, replica, cause, has)
}

// The warnings about an unreadable host. Their arguments are its name and error, and the chosen host and its name.
const (
	cannotTell = "cannot tell whether database host %[1]s has newer data than %[3]v (%[2]s): "
	mustBeRead = cannotTell + "correct that error, or stop the host or remove it from the URL to give up any newer writes"
	notAwaited = cannotTell + "keelson does not wait for %[1]s: if it is the primary, stop keelson until you have corrected that error"
	mayBeStale = cannotTell + "reading from %[4]s, which lacks the newest writes if %[1]s is the primary"
	mayBeEmpty = "database host %[4]s has no data, and %[1]s does not answer (%[2]s): " +
		"unless this is a new cluster, stop keelson until %[1]s is back"
)

// errUnreadable does not wrap the error of h, since a refusal must be transient.
func errUnreadable(format string, h, best *host) error {
	return fmt.Errorf(format, h.name, h.err.Error(), best, best.name)
}

// lag says that h lacks data of other. Equal revisions would explain nothing.
func lag(h, other *host) string {
	switch {
	case h.head.Revision == other.head.Revision:
		return h.name + " is behind " + other.name
	case h.head.Revision > other.head.Revision:
		return fmt.Sprintf("%v lacks writes of %v", h, other)
	}
	return fmt.Sprintf("%v is behind %v", h, other)
}

// staleWarning is for a writable host h that lacks data of best. Only an old primary or a
// lone node should be stopped: the others may serve other programs well. Even a host that is
// merely behind may be the real primary, if best is a writable replica.
func staleWarning(h, best *host) string {
	advice := " or has diverged" + stopOthers
	if h.Peers > 1 || h.head.Epoch == 0 {
		advice = "; check that both belong to one cluster, and that no replication filter excludes keelson's tables"
	} else if best.state == readOnly { // h may be the only primary
		advice = ", as after a restore or a failover to a standby that lagged behind"
	}
	return "not using database host " + h.name + ", which accepts writes: " + lag(h, best) + advice
}

// jumpWarning is for a writable host h in another epoch than best.
func jumpWarning(h, best *host) string {
	jumped := best
	if h.head.Epoch > best.head.Epoch {
		jumped = h
	}
	return fmt.Sprintf("not using database host %v: both it and %v accept writes, and %s has had a revision jump or a restore "+
		"that the other lacks; other instances may be writing to %s"+stopOthers, h, best, jumped.name, h.name)
}

// separateWarning is for two writable hosts with equal data. It is empty unless they are separate databases.
func separateWarning(h, best *host, f *facts) string {
	const format = "database hosts %s and %s both accept writes, but instances are using %[1]s, and their reports do not reach %[2]s"
	switch {
	case f.isSeparate(best, h):
		return fmt.Sprintf(format+stopOthers, best.name, h.name)
	case f.isSeparate(h, best):
		return fmt.Sprintf(format+stopOthers, h.name, best.name)
	}
	return ""
}

func notComparedWarning(h, best *host) string {
	cause := oneLine(h.err)
	if h.silent {
		cause = "no answer in time"
	}
	return fmt.Sprintf("database host %s was not compared with %s (%s)", h.name, best.name, cause)
}

// oneLine is for the health report. pgx uses a line for each attempt.
func oneLine(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }
