package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
)

// Log returns a line for each selected version, in revision order.
func (o *Store) Log(ctx context.Context, s past.Selection, withStatus bool) (lines []*LogLine, err error) {
	s.Before = true
	managers := o.NewManagerHistory()
	err = o.Versions(ctx, s, func(v *past.Version) error {
		e := managers.Parse(v)
		line := o.LineOf(e)
		if (withStatus || line.DropStatus()) && (o.SelectedBefore(e, e.Before) || o.Selects(e)) {
			lines = append(lines, line)
		}
		return nil
	})
	slices.SortStableFunc(lines, func(a, b *LogLine) int { return cmp.Compare(a.Revision, b.Revision) })
	return lines, err
}

// LinesSince drops the lines that are known to be older than since: by their own time, or else by
// that of a later revision. The lines are in revision order.
func LinesSince(lines []*LogLine, since time.Time) (kept []*LogLine) {
	limit, older := FormatTime(since), false // these texts sort like the times
	for _, line := range slices.Backward(lines) {
		at := cmp.Or(line.Time, line.Until)
		if at != "" && at < limit {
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
	Namespace string     `json:"namespace,omitempty"`
	Name      string     `json:"name"`
	Change    string     `json:"change"`
	Fields    []logField `json:"fields,omitempty"`
	Problem   string     `json:"problem,omitempty"` // why nothing more is known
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
	logOldest   = "oldest stored version"
)

// LineOf describes a version, which must have been read with Selection.Before.
func (o *Store) LineOf(e *Entry) *LogLine {
	c := o.changeOf(e)
	line := &LogLine{Revision: e.Revision, Since: e.Unseen, By: c.By, Namespace: e.Namespace, Name: e.Title(), Change: logChanged}
	line.date(e, c.At)
	switch {
	case e.Deleted:
		line.Change = logDeleted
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

// at returns the revision. For a deletion, this can be a range that contains it.
func (l *LogLine) at() string {
	if l.Since != 0 && l.Change == logDeleted && l.Since+1 < l.Revision {
		return fmt.Sprintf("%d-%d", l.Since+1, l.Revision)
	}
	return fmt.Sprint(l.Revision)
}

// when returns the time, or the times before and after.
func (l *LogLine) when() string {
	switch {
	case l.Time != "":
		return l.Time
	case l.Until == "":
		return unknown
	case l.After == "":
		return "until " + l.Until
	}
	until := l.Until
	if day := len(time.DateOnly + "T"); l.After[:day] == until[:day] {
		until = until[day:]
	}
	return l.After + " to " + until
}

// Describe returns what was changed, with at most this many fields; 0 means all.
func (l *LogLine) Describe(most int) string {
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
		if before, after := shortValue(f.Before), shortValue(f.After); before != "" && after != "" {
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
	name := l.Name
	if l.Namespace != "" {
		name += " -n " + l.Namespace
	}
	return []string{l.at(), l.when(), escape(cmp.Or(strings.Join(l.By, ","), unknown)), escape(name), escape(l.Describe(most))}
}
