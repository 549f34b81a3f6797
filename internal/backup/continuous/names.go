package continuous

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// TimelinePrefix begins the name of at least one object of every backup.
const TimelinePrefix = "timeline-"

// The names of objects. A log object is named by its start alone, so that two writers collide.
const (
	usedName     = "not-empty"       // a change was shipped, so the location must never pass for a new one
	vanishedName = "backup-vanished" // this backup has replaced one that is gone; the operator deletes it
	pendingName  = "pending-%08d"    // the timeline has not had its first full copy yet
	restoreName  = "restore-r%d-%d-%d"
	writerName   = "writer-%08d"
	timelineName = TimelinePrefix + "%08d"
	objectPrefix = "t%08d"
	logName      = objectPrefix + "-log-%016d"
	mergedName   = objectPrefix + "-merged-%016d-%016d"
	fullName     = objectPrefix + "-full-%016d-r%d-%d-w%d-p%d" // the manifest; the rest are suffixes of it

	drillPrefix   = "drill-"   // and the name of data that must not take over; the operator deletes it
	stoppedSuffix = ".stopped" // of a claim

	partSuffix    = ".%d"
	provenSuffix  = ".proven"  // restoring gave the hash of the live data
	checkedSuffix = ".checked" // checksums and chain were verified, without a private key
)

var objectName = regexp.MustCompile(`^((pending|writer|timeline)-\d{8}(\.stopped)?|t\d{8}-(log|merged|full)-\d{16}.*|restore-r[-\d]+|drill-[0-9a-f]{16})$`)

// IsObject reports whether a name belongs to a continuous backup.
func IsObject(name string) bool {
	return objectName.MatchString(name) || slices.Contains([]string{usedName, vanishedName, objstore.ProbeName}, name)
}

// IsClaim reports whether an object says who has shipped to a continuous backup.
func IsClaim(name string) bool { return scan(name, writerName, new(int64)) }

// scan parses a name that format has produced from these numbers.
func scan(name, format string, numbers ...*int64) bool {
	pointers, values := make([]any, len(numbers)), make([]any, len(numbers))
	for i, n := range numbers {
		pointers[i] = n
	}
	if _, err := fmt.Sscanf(name, format, pointers...); err != nil {
		return false
	}
	for i, n := range numbers {
		values[i] = max(*n, 0)
	}
	return fmt.Sprintf(format, values...) == name
}

// logObject is a piece of a chain.
type logObject struct {
	name        string
	first, last eventlog.Position // last is 0 unless the object is merged
	size        int64
}

// fullCopy is a copy of the live data at a position.
type fullCopy struct {
	timeline, position, revision, time, writer, parts int64
}

func (f fullCopy) name() string {
	return fmt.Sprintf(fullName, f.timeline, f.position, f.revision, f.time, f.writer, f.parts)
}

func (f fullCopy) part(i int64) string { return f.name() + fmt.Sprintf(partSuffix, i) }

func (f fullCopy) compare(o fullCopy) int {
	return cmp.Or(cmp.Compare(f.position, o.position), cmp.Compare(f.writer, o.writer), cmp.Compare(f.time, o.time))
}

// objects are the objects of one timeline.
type objects struct {
	number    int64
	fulls     []fullCopy            // those with a manifest, the oldest first
	orphans   []fullCopy            // those whose manifest is not listed: unfinished, partly removed, or damaged
	attached  map[fullCopy][]string // parts and markers, also without a manifest
	log       []logObject           // in order
	backdated []fullCopy            // their time is before that of an earlier copy, so the clock was wrong
	bytes     int64
}

// listing is what the names in a bucket say.
type listing struct {
	sizes     map[string]int64
	writer    int64      // the newest claim
	timelines []*objects // in order
	restores  []restoreNote

	pieces map[string][]logObject // by the name of the merged object that covers them, in order
}

func parseListing(sizes map[string]int64) listing {
	l := listing{sizes: sizes, pieces: make(map[string][]logObject)}
	byNumber := make(map[int64]*objects)
	timeline := func(n, size int64) *objects {
		if byNumber[n] == nil {
			byNumber[n] = &objects{number: n, attached: make(map[fullCopy][]string)}
		}
		byNumber[n].bytes += size
		return byNumber[n]
	}
	for name, size := range sizes {
		var n, first, last int64
		var f fullCopy
		var r restoreNote
		switch base, _, isAttached := strings.Cut(name, "."); {
		case scan(name, logName, &n, &first), scan(name, mergedName, &n, &first, &last):
			t := timeline(n, size)
			t.log = append(t.log, logObject{name, eventlog.Position(first), eventlog.Position(last), size})
		case scan(base, fullName, &f.timeline, &f.position, &f.revision, &f.time, &f.writer, &f.parts):
			if t := timeline(f.timeline, size); isAttached {
				t.attached[f] = append(t.attached[f], name)
			} else {
				t.fulls = append(t.fulls, f)
			}
		case scan(name, timelineName, &n):
			timeline(n, 0)
		case scan(name, writerName, &n):
			l.writer = max(l.writer, n)
		case scan(name, restoreName, &r.revision, &r.cluster, &r.node):
			l.restores = append(l.restores, r)
		}
	}
	var latest int64
	for _, n := range slices.Sorted(maps.Keys(byNumber)) {
		t := byNumber[n]
		t.sort(l.pieces)
		l.timelines = append(l.timelines, t)
		for _, f := range t.fulls {
			if f.time < latest {
				t.backdated = append(t.backdated, f)
			} else if f.time <= time.Now().Unix() { // a time in the future says nothing about later copies
				latest = f.time
			}
		}
	}
	return l
}

// sort also moves the log objects that a merged one covers to pieces.
func (t *objects) sort(pieces map[string][]logObject) {
	for c := range t.attached {
		if !slices.Contains(t.fulls, c) {
			t.orphans = append(t.orphans, c)
		}
	}
	slices.SortFunc(t.fulls, fullCopy.compare)
	slices.SortFunc(t.orphans, fullCopy.compare)
	slices.SortFunc(t.log, func(a, b logObject) int { return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(b.last, a.last)) })
	var merged logObject
	t.log = slices.DeleteFunc(t.log, func(o logObject) bool {
		covered := max(o.first, o.last) <= merged.last
		if covered {
			pieces[merged.name] = append(pieces[merged.name], o)
		} else if o.last != 0 {
			merged = o
		}
		return covered
	})
}

// lostCopy returns an error if a timeline has no full copy, although it has had one. That is normal
// for an expired timeline.
func (l listing) lostCopy(t *objects) error {
	if len(t.fulls) > 0 {
		return nil
	}
	if i := slices.IndexFunc(t.orphans, l.verified); i >= 0 {
		return damaged(t.orphans[i].name(), "it is missing, so timeline %d has no complete full copy", t.number)
	}
	if !l.pending(t) {
		return damaged(fmt.Sprintf(timelineName, t.number), "it has no complete full copy")
	}
	return nil
}

// verified reports whether a full copy has a marker, so it was finished and its removal has not begun.
func (l listing) verified(c fullCopy) bool {
	return l.has(c.name()+provenSuffix) || l.has(c.name()+checkedSuffix)
}

func (l listing) hasAllParts(c fullCopy) bool {
	for i := range c.parts {
		if _, ok := l.sizes[c.part(i)]; !ok {
			return false
		}
	}
	return true
}

func (l listing) pending(t *objects) bool { return l.has(fmt.Sprintf(pendingName, t.number)) }

func (l listing) has(name string) bool {
	_, ok := l.sizes[name]
	return ok
}

// pieceNames returns the names of the objects that a merged one covers.
func (l listing) pieceNames(merged string) (names []string) {
	for _, o := range l.pieces[merged] {
		names = append(names, o.name)
	}
	return names
}

// after returns the log objects that may have batches after a position.
func (t *objects) after(position eventlog.Position) []logObject {
	log := t.log
	for len(log) > 1 && log[1].first <= position+1 || len(log) > 0 && log[0].last != 0 && log[0].last <= position {
		log = log[1:]
	}
	return log
}

// newest returns the last timeline, or nil.
func (l listing) newest() *objects {
	if len(l.timelines) == 0 {
		return nil
	}
	return l.timelines[len(l.timelines)-1]
}
