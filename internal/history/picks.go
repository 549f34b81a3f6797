package history

import (
	"slices"

	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// detail says how much of a version is sent.
type detail uint8

const (
	brief     detail = iota // only what the index has
	valueOnly               // without the value before it
	full
)

// chooser selects among the versions of a key. Its choice must not depend on versions before a
// version's predecessor, because a continued answer skips the older packs.
type chooser func(versions []pack.Version, take func(i int, d detail))

// onlyIfLong are the picks that a short history answers with all versions.
var onlyIfLong = []historypb.Query_Pick{
	historypb.Query_OVERVIEW, historypb.Query_WRITES, historypb.Query_LATEST, historypb.Query_EDITS, historypb.Query_ACTIVITY, historypb.Query_INDEX,
}

// fewFacts are the picks whose facts do not depend on the window. They need only those of the keys that have changed in the log.
var fewFacts = []historypb.Query_Pick{
	historypb.Query_OUTLINE, historypb.Query_DELETIONS, historypb.Query_OVERVIEW, historypb.Query_LATEST,
}

// rule returns how to answer a pick that history.proto describes, and for which keys it needs facts.
func (a *answer) rule(pick historypb.Query_Pick) (choose chooser, needsFacts func(inLog []pack.Version) bool) {
	changed := func(inLog []pack.Version) bool { return len(inLog) > 1 }
	shown := func(inLog []pack.Version) bool { return slices.ContainsFunc(inLog, a.inWindow) }
	switch pick {
	case historypb.Query_OUTLINE:
		return outline, changed
	case historypb.Query_DELETIONS:
		return deletions, hasTombstone
	case historypb.Query_OVERVIEW:
		return overview, changed
	case historypb.Query_LATEST:
		return a.latest, changed
	case historypb.Query_EDITS:
		return edits, shown
	case historypb.Query_ACTIVITY:
		return a.activity, shown
	case historypb.Query_INDEX:
		return index, shown
	case historypb.Query_WRITES:
		return nil, shown
	default:
		if len(a.Writers) > 0 {
			return all, shown
		}
		return all, nil
	}
}

func hasTombstone(versions []pack.Version) bool {
	return slices.ContainsFunc(versions, func(v pack.Version) bool { return v.Is(pack.Deleted) })
}

func all(versions []pack.Version, take func(int, detail)) {
	for i := range versions {
		take(i, full)
	}
}

// statusOnly is pack.StatusOnly, except for a run, which readers must see.
func statusOnly(versions []pack.Version, i int) bool {
	return versions[i].Thinned == 0 && pack.StatusOnly(versions, i)
}

func edits(versions []pack.Version, take func(int, detail)) {
	for i := range versions {
		if !statusOnly(versions, i) {
			take(i, full)
		}
	}
}

func index(versions []pack.Version, take func(int, detail)) {
	for i := range versions {
		take(i, brief)
	}
}

// busyEdits is how many edits of a key by one writer come in full, besides the last one.
const busyEdits = 20

func (a *answer) activity(versions []pack.Version, take func(int, detail)) {
	edits := make(map[string]int)
	for i := max(firstAfter(versions, a.After)-1, 0); i < len(versions); i++ { // a thinned run may reach past After
		switch v := &versions[i]; {
		case v.Is(pack.Deleted):
			take(i, deletionDetail(versions, i))
		case statusOnly(versions, i), v.Is(pack.Turnover), edits[v.Writer] > busyEdits && i < len(versions)-1 && v.Writer != "":
			take(i, brief)
		default:
			edits[v.Writer]++
			take(i, full)
		}
	}
}

// An outline has the end of each lifetime up to these limits.
const (
	outlineVersions = 12
	outlineBytes    = 256 << 10
)

func outline(versions []pack.Version, take func(int, detail)) {
	count, bytes, deleted := 0, 0, false
	for i := len(versions) - 1; i >= 0; i-- {
		if versions[i].Is(pack.Deleted) {
			count, bytes, deleted = 0, 0, true
		}
		// helm uninstall rewrites a release before it deletes it, however large it is.
		recent := count < outlineVersions && bytes < outlineBytes || deleted && count < 4
		if recent || i == 0 || pack.Milestone(versions, i) || pack.Milestone(versions, i+1) {
			take(i, full)
		}
		count++
		bytes = min(bytes+int(versions[i].Size), outlineBytes)
	}
}

func deletions(versions []pack.Version, take func(int, detail)) {
	for i := range versions {
		if versions[i].Is(pack.Deleted) {
			take(i, deletionDetail(versions, i))
		} else if i > 0 && versions[i-1].Is(pack.Deleted) {
			take(i, brief)
		}
	}
}

func deletionDetail(versions []pack.Version, i int) detail {
	if i > 0 && versions[i-1].Is(pack.Turnover) {
		return brief
	}
	return full
}

// overviewEdits keeps a noisy object from displacing the changes of all others.
const overviewEdits = 3

func overview(versions []pack.Version, take func(int, detail)) {
	taken := 0
	for i := len(versions) - 1; i >= 0; i-- {
		switch v := &versions[i]; {
		case v.Is(pack.Deleted):
			take(i, deletionDetail(versions, i))
		case i == len(versions)-1:
			take(i, valueOnly)
			if v.Size > outlineBytes { // each takes long to compare
				taken = overviewEdits - 1
			}
		case v.Thinned > 0, v.Is(pack.Turnover):
		case pack.Milestone(versions, i), !v.Is(pack.Status) && !statusOnly(versions, i) && taken < overviewEdits:
			take(i, brief)
			taken++
		}
	}
}

// The limits of a page of versions.
const (
	latestVersions = 50
	latestStatuses = 5
	latestBytes    = 4 << 20
)

func (a *answer) latest(versions []pack.Version, take func(int, detail)) {
	count, statuses, bytes, omitted := 0, 0, 0, false
	for i := len(versions) - 1; i >= 0; i-- {
		v := &versions[i]
		status := statusOnly(versions, i)
		if status {
			statuses++
		}
		wanted := !status || statuses <= latestStatuses && bytes < latestBytes/4 || pack.Milestone(versions, i+1)
		if _, pinned := slices.BinarySearch(a.pinned, v.Revision); pinned || wanted && count < latestVersions && bytes < latestBytes {
			take(i, full)
			count++
			bytes += int(v.Size)
		} else if !omitted {
			take(i, brief)
			omitted = true
		}
	}
}
