package sqllog

import "fmt"

// cannotStart introduces selection.refusal.
const cannotStart = "servers cannot start on these hosts: "

// behind says that h lacks data of other. Equal revisions would explain nothing.
func behind(h, other *hostState) string {
	if h.head.Revision == other.head.Revision {
		return h.host + " is behind " + other.host
	}
	if h.head.Revision > other.head.Revision {
		return fmt.Sprintf("%v lacks writes of %v", h, other)
	}
	return fmt.Sprintf("%v is behind %v", h, other)
}

// staleWarning is the warning for a writable host h that lacks data of best. Only an old
// primary or a lone node should be stopped: the others may serve other programs well.
// Even a host that is merely behind may be the real primary, if best is a writable replica.
func staleWarning(h, best *hostState) string {
	advice := " or has diverged: stop every host except the real primary"
	if h.Peers > 1 || h.head.Epoch == 0 {
		advice = "; check that both belong to one cluster, and that no replication filter excludes keelson's tables"
	} else if best.Unwritable != nil { // h may be the only primary
		advice = ", as after a restore or a failover to a standby that lagged behind"
	}
	return "not using database host " + h.host + ", which accepts writes: " + behind(h, best) + advice
}
