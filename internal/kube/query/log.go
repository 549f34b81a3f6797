package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// A long log is passed on in parts of about this many lines, or bytes of values.
const (
	logPartLines = 2000
	logPartBytes = 16 << 20
)

// Log calls emit with a line for each selected version from s.Since to s.Until, in revision order. A short log
// takes one call. It reports whether the keys have any versions, however old. It may omit those that s.Writers do not select.
func (o *Store) Log(ctx context.Context, s past.Selection, withStatus bool, emit func([]*LogLine) error) (stored bool, err error) {
	var lines []*LogLine
	bytes, late, scale := 0, false, 1
	if o.Audit != nil { // each part may have to decompress a file
		scale = 8
	}
	flush := func() error {
		slices.SortStableFunc(lines, func(a, b *LogLine) int { return cmp.Compare(a.Revision, b.Revision) })
		part := lines
		if !s.Since.IsZero() {
			part = LinesSince(lines, s.Since)
		}
		if !s.Until.IsZero() {
			limit := FormatTime(s.Until)
			part = slices.DeleteFunc(part, func(l *LogLine) bool {
				if at := cmp.Or(l.Time, l.After); at != "" { // otherwise the previous line dates it
					late = at > limit
				}
				return late
			})
		}
		lines, bytes = nil, 0
		if err := o.nameUsers(ctx, part); err != nil {
			return err
		}
		return emit(part)
	}
	s.Before = true
	if !withStatus {
		s.Pick = past.PickEdits
	}
	_, compacted := o.Revisions()
	managers := o.NewManagerHistory()
	err = o.Versions(ctx, s, func(v *past.Version) error {
		if isByOthers(v, s.Writers) {
			managers.Note(v)
			return ctx.Err()
		}
		if at := oldestTime(v, compacted); !at.IsZero() && at.Unix() < s.Since.Unix() && len(o.Labels) == 0 {
			managers.Note(v)
			lines, stored = append(lines, &LogLine{Revision: v.Revision, Time: FormatTime(at)}), true // it only dates earlier lines
			return ctx.Err()
		}
		e, line := managers.Describe(v)
		line.Ties = tiesOf(e)
		line.subject = writers.NewSubject(e.Key, "", e.Resource, e.Object.Fields)
		line.subject.Turnover = len(line.By) == 0 && (line.brief && e.Brief.Turnover || writers.IsTurnover(e.Resource, e.Object.Fields))
		if (withStatus || line.DropStatus()) && (o.SelectedBefore(e, e.Before) || o.Selects(e)) {
			lines, stored = append(lines, line), true
			bytes += len(v.Value)
		}
		// Until then, earlier revisions may follow, or a later one may date these.
		if (len(lines) >= scale*logPartLines || bytes >= scale*logPartBytes) && v.Revision > compacted && !v.Time.IsZero() {
			return flush()
		}
		return ctx.Err()
	})
	if err == nil && !stored && (!s.Since.IsZero() || !s.Until.IsZero() || len(s.Writers) > 0) {
		stored, err = o.HasVersions(ctx, s)
	}
	if err != nil {
		return stored, err
	}
	return stored, flush()
}

// oldestTime dates a version from before the compaction as LineOf does, without decoding it. It returns zero if it cannot.
func oldestTime(v *past.Version, compacted int64) time.Time {
	if v.Revision > compacted || v.Before != nil || !v.Time.IsZero() {
		return time.Time{}
	}
	switch meta := kubemeta.Read(v.Value); {
	case v.Created == v.Revision:
		return meta.Created
	case meta.LastWrite() > 0 && !meta.Deleting:
		return time.Unix(meta.LastWrite(), 0)
	}
	return time.Time{}
}

// isByOthers reports whether a version has its own time, and its metadata shows that none of the writers has made it.
// A version without a time may be needed to date its neighbors.
func isByOthers(v *past.Version, names writers.Names) bool {
	if len(names) == 0 || v.Time.IsZero() {
		return false
	}
	meta := kubemeta.Read(v.Value)
	return v.Deleted || meta.Intent != 0 && !names.Match(meta.Managers()...)
}

// HasVersions reports whether a selected key exists or was deleted. It reads only keys.
func (o *Store) HasVersions(ctx context.Context, s past.Selection) (found bool, err error) {
	scan, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	keys := past.Selection{Ranges: s.Ranges, Match: func(key []byte) bool {
		if s.Match == nil || s.Match(key) {
			found = true
			stop(past.ErrEnough)
		}
		return false
	}}
	ignore := func(*past.Version) error { return nil }
	if err = o.Live(scan, keys, 0, ignore); err == nil && !found {
		err = o.Versions(scan, keys, ignore)
	}
	if found {
		return true, nil
	}
	return false, err
}

// LinesSince drops the lines that are known to be older than since: by their own time, or else by
// that of a later revision. The lines are in revision order.
func LinesSince(lines []*LogLine, since time.Time) (kept []*LogLine) {
	limit, older := FormatTime(since), false // these texts sort like the times
	for _, line := range slices.Backward(lines) {
		at := cmp.Or(line.Time, line.Until)
		if at != "" && at < limit && line.Thinned == 0 { // a run has the time of its first version
			older = true
		} else if line.Time != "" || !older {
			kept = append(kept, line)
		}
	}
	slices.Reverse(kept)
	return kept
}

// LogLine is a version as log prints it.
type LogLine struct {
	Revision  int64      `json:"revision"`
	Time      string     `json:"time,omitempty"`
	After     string     `json:"after,omitempty"` // After and Until limit the time if Time is unknown
	Until     string     `json:"until,omitempty"`
	Since     int64      `json:"since,omitempty"` // after this revision, some changes are unknown
	By        []string   `json:"by,omitempty"`
	User      audit.User `json:"user,omitzero"` // set by Log
	Namespace string     `json:"namespace,omitempty"`
	Name      string     `json:"name"`
	Change    string     `json:"change"`
	Fields    []logField `json:"fields,omitempty"`
	Problem   string     `json:"problem,omitempty"` // why nothing more is known

	// The line stands for this many versions up to ThinnedUntil, which were thinned out or purged.
	Thinned      int64 `json:"thinned,omitempty"`
	ThinnedUntil int64 `json:"thinnedUntil,omitempty"`

	Ties Ties `json:"-"` // set by Log

	key     string
	brief   bool             // its fields were not read
	subject *writers.Subject // set by Log
}

type logField struct {
	Path   string `json:"path"`
	Before any    `json:"before,omitempty"`
	After  any    `json:"after,omitempty"`
}

// The difference between a version and the one before it.
const (
	logCreated  = "created"
	logChanged  = "changed"
	logDeleting = "deletion began"
	logDeleted  = "deleted"
	logThinned  = "thinned out"
	logPurged   = "purged"
	logOldest   = "oldest stored version"
)

// LineOf describes a version, which must have been read with Selection.Before.
func (o *Store) LineOf(e *Entry) *LogLine {
	c := o.changeOf(e)
	line := &LogLine{Revision: e.Revision, Since: e.Unseen, By: c.By, Namespace: e.Namespace, Name: e.Title(), Change: logChanged, key: e.Key}
	line.date(e, c.At)
	switch {
	case e.Thinned > 0:
		line.Change, line.Thinned, line.ThinnedUntil = logThinned, e.Thinned, e.ThinnedUntil
		if e.Purged {
			line.Change = logPurged
		}
		return line
	case e.Deleted:
		line.Change = logDeleted
	case string(e.Before) == pack.ThinnedValue:
		line.Problem = "the version before it was thinned out"
	case string(e.Before) == pack.PurgedValue:
		line.Problem = "the version before it was purged"
	case e.Created == e.Revision:
		line.Change = logCreated
	case e.Before == nil:
		line.Change = logOldest
	}
	if e.Err != nil && (e.Resource.Name != "" || !errors.Is(e.Err, object.ErrNotObject)) { // other keys may hold anything
		line.Problem = e.Err.Error()
	}
	for _, f := range c.Fields {
		if beginsDeletion(f) {
			line.Change = logDeleting
		}
		line.Fields = append(line.Fields, logField{f.Path, f.Before, f.After})
	}
	return line
}

// Describe is Parse and LineOf for a version that may have come without its values.
func (h *ManagerHistory) Describe(v *past.Version) (*Entry, *LogLine) {
	if v.Brief != nil && v.Thinned == 0 {
		e := h.reader.ParseKey(v)
		return e, briefLine(e)
	}
	e := h.Parse(v)
	return e, h.reader.LineOf(e)
}

// Event returns what the version has done to its object.
func (l *LogLine) Event() writers.Event {
	switch l.Change {
	case logCreated:
		return writers.Created
	case logDeleting, logDeleted:
		return writers.Deleted
	}
	return writers.Changed
}

// Key returns the key that was written.
func (l *LogLine) Key() string { return l.key }

// IsBrief reports whether the version came without its values.
func (l *LogLine) IsBrief() bool { return l.brief }

// Removes reports whether the key is gone afterwards.
func (l *LogLine) Removes() bool { return l.Change == logDeleted }

// Managers returns the field managers of the object, for a line of Log.
func (l *LogLine) Managers() []string { return l.subject.Managers }

// IsTurnover reports whether a line of Log has no writer, and Kubernetes replaces its object routinely.
func (l *LogLine) IsTurnover() bool { return l.subject.Turnover }

// IsBy reports whether names select the line. No names select all.
func (l *LogLine) IsBy(names writers.Names) bool {
	return len(names) == 0 || names.MatchWrite(l.User, l.By)
}

// briefLine describes a version that came without its values.
func briefLine(e *Entry) *LogLine {
	line := &LogLine{Revision: e.Revision, Namespace: e.Namespace, Name: e.Title(), Change: logChanged, key: e.Key, brief: true}
	line.date(e, e.Time)
	if e.Brief.Writer != "" {
		line.By = []string{e.Brief.Writer}
	}
	switch {
	case e.Deleted:
		line.Change = logDeleted
	case e.Created == e.Revision:
		line.Change = logCreated
	case e.Brief.Status:
		line.Fields = []logField{{Path: "status"}}
	}
	return line
}

// IsEdit reports whether more has changed than the status or the field managers.
func (l *LogLine) IsEdit() bool {
	return l.Change != logChanged || l.Problem != "" || l.brief && len(l.Fields) == 0 ||
		slices.ContainsFunc(l.Fields, func(f logField) bool { return !InStatus(f.Path) })
}

// date sets the time, or if at is zero, the limits that are known.
func (l *LogLine) date(e *Entry, at time.Time) {
	switch l.Time = ""; {
	case !at.IsZero():
		l.Time = FormatTime(at)
	case !e.Until.IsZero():
		l.Until = FormatTime(e.Until)
		if !e.After.IsZero() {
			l.After = FormatTime(e.After)
		}
	}
}

// SortFields orders the fields by their paths.
func (l *LogLine) SortFields(compare func(a, b string) int) {
	slices.SortStableFunc(l.Fields, func(a, b logField) int { return compare(a.Path, b.Path) })
}

// DropStatus removes the fields of the status, and reports whether the line still says
// anything.
func (l *LogLine) DropStatus() bool {
	all := len(l.Fields)
	l.Fields = slices.DeleteFunc(l.Fields, func(f logField) bool { return InStatus(f.Path) })
	return l.Change != logChanged || l.Problem != "" || len(l.Fields) > 0 || all == 0
}

// unknown is printed if the objects do not contain the information.
const unknown = "unknown"

// FormatTime formats a time as Kubernetes does.
func FormatTime(at time.Time) string { return at.UTC().Format(time.RFC3339) }

// LocalTime formats a time that people may type again, in the zone in which --at reads it.
func LocalTime(at time.Time) string { return at.Local().Format(time.RFC3339) }

// ParseTime is the inverse of FormatTime. It returns zero for any other text.
func ParseTime(text string) time.Time {
	at, _ := time.Parse(time.RFC3339, text)
	return at
}

// at returns the revision. For a deletion, this can be a range that contains it.
func (l *LogLine) at() string {
	if l.ThinnedUntil > l.Revision {
		return fmt.Sprintf("%d-%d", l.Revision, l.ThinnedUntil)
	}
	if l.Since != 0 && l.Change == logDeleted && l.Since+1 < l.Revision {
		return fmt.Sprintf("%d-%d", l.Since+1, l.Revision)
	}
	return fmt.Sprint(l.Revision)
}

// when returns the time, or the times before and after.
func (l *LogLine) when() string {
	local := func(stamp string) string { return LocalTime(ParseTime(stamp)) }
	switch {
	case l.Time != "":
		return local(l.Time)
	case l.Until == "":
		return unknown
	case l.After == "":
		return "until " + local(l.Until)
	}
	after := local(l.After)
	return after + " to " + strings.TrimPrefix(local(l.Until), after[:len(time.DateOnly+"T")])
}

// Describe returns what was changed, with at most this many fields; 0 means all.
func (l *LogLine) Describe(most int) string {
	if l.Thinned > 0 && l.Change == logPurged {
		return Count(int(l.Thinned), "version", "versions") + " " + logPurged
	}
	if l.Thinned > 0 {
		return Count(int(l.Thinned), "version", "versions") + " " + logThinned + ", because the history was full"
	}
	var texts []string
	if l.Change != logChanged || len(l.Fields) == 0 {
		texts = append(texts, l.Change)
	}
	if l.Problem != "" {
		texts = append(texts, l.Problem)
	}
	for i, f := range l.Fields {
		if most > 0 && i == most {
			texts = append(texts, fmt.Sprintf("%d more", len(l.Fields)-i))
			break
		}
		text := f.Path
		if before, after := shortValue(f.Before), shortValue(f.After); before != "" && after != "" && (f.Before != nil || f.After != nil) {
			text += ": " + before + " → " + after
		}
		texts = append(texts, text)
	}
	text := strings.Join(texts, "; ")
	if l.Since != 0 && l.Change == logChanged {
		text = fmt.Sprintf("since revision %d: %s", l.Since, text)
	}
	return text
}

// shortValue returns a value as text if it fits into a line, or else "".
func shortValue(value any) string {
	switch value := value.(type) {
	case nil:
		return "none"
	case map[string]any, []any:
		return ""
	case string:
		if len(value) > 60 {
			return ""
		}
		return fmt.Sprintf("%q", value)
	}
	return fmt.Sprint(value)
}

// InStatus reports whether the path of a field belongs to an object's status.
func InStatus(path string) bool { return path == "status" || strings.HasPrefix(path, "status.") }

// Cells returns the revision, the time, the writers, the object and the result of Describe.
func (l *LogLine) Cells(most int) []string {
	if l.Change == logGap {
		return l.gapCells()
	}
	name := l.Name
	if l.Namespace != "" {
		name += " -n " + l.Namespace
	}
	return []string{l.at(), l.when(), writers.WithUser(l.User, l.By), escape(name), escape(l.Describe(most))}
}
