package inspect

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/change"
)

const logHelp = `Log prints every stored version of an object, of all objects in a namespace, or of keys,
including deleted ones: when it was written, which program wrote it, and which fields
changed.

A store keeps the versions since the last compaction and the one before it, and
kube-apiserver compacts every five minutes. Backups have older versions: repeat --from,
or specify a directory of backups, to read them as one history.

Times and program names come from the objects, mostly from managedFields, so times follow
the API server's clock. If an object does not tell the time, log prints the time that keelson
recorded, the times of the backups before and after the change, or "unknown".

In a running cluster most changes are status updates by controllers.
--no-status leaves them out.

Events and leases appear only if you name them.`

const logExamples = `  keelson log deploy/web -n shop
  keelson log deploy/web -n shop --no-status
  keelson log -n shop --since=10m
  keelson log ns/shop --from=backup.db
  keelson log deploy/web -n shop --from=/backup --from=http://127.0.0.1:2379
  keelson log cm -A -o wide`

func newLog(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "log [TYPE[/NAME]…]",
		Short:   "Show what changed, when, and which program changed it",
		Long:    logHelp,
		Example: logExamples,
	}
	flags := addObjectFlags(cmd)
	format := cmd.Flags().StringP("output", "o", "", "`format`: wide to print all fields, or json to print one line of JSON per version")
	noStatus := cmd.Flags().Bool("no-status", false, "omit changes to status")
	cmd.Flags().StringVar(&flags.since, "since", "", "omit changes before this `time`: "+timeFormats)
	cmd.RunE = readOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		write, ok := logFormats[*format]
		if !ok {
			return config.Usagef("--output %s: use wide or json", *format)
		}
		since, err := flags.sinceTime()
		if err != nil {
			return err
		}
		all, err := flags.open(ctx, cmd, environ, true)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, all.Close()) }()
		what, err := all.findOrDefault(ctx, args)
		if err != nil {
			return err
		}
		selection := what.selection()
		selection.Before = true
		var lines []*logLine
		managers := all.newManagerHistory()
		if err := all.Versions(ctx, selection, func(v *past.Version) error {
			e := managers.parse(v)
			line := all.lineOf(e)
			if *noStatus && !line.dropStatus() {
				return nil
			}
			if all.selectedBefore(e, e.Before) || all.selects(e) {
				lines = append(lines, line)
			}
			return nil
		}); err != nil {
			return err
		}
		slices.SortStableFunc(lines, func(a, b *logLine) int { return cmp.Compare(a.Revision, b.Revision) })
		stored := len(lines)
		if flags.since != "" {
			lines = linesSince(lines, since)
		}
		if err := write(cmd.OutOrStdout(), lines); err != nil {
			return err
		}
		all.warnUnmatched(cmd)
		newest, compacted := all.Revisions()
		if stored == 0 {
			return fmt.Errorf("no versions found in revisions %d to %d of %s%s", compacted, newest, all.location, namespaceHint(cmd, what))
		}
		if hint := namespaceHint(cmd, what); len(lines) == 0 && hint != "" {
			cli.Notef(cmd, "no changes found since that time%s", hint)
		}
		if compacted > 0 && (len(all.timelines) == 0 || flags.since == "" && !cmd.Flags().Changed("timeline") && compacted > 1) {
			cli.Notef(cmd, "older versions than revision %d are compacted; a backup may have them (--from)", compacted)
		}
		return nil
	})
	return cmd
}

// noisyResources lists resources that change all the time and would hide the others.
var noisyResources = []string{"events", "leases"}

// findOrDefault is find with a default: all objects except noisy ones, or with --raw all
// keys.
func (o *objectReader) findOrDefault(ctx context.Context, args []string) (targets, error) {
	switch {
	case len(args) > 0:
		return o.find(ctx, args)
	case o.flags.raw:
		return targets{keyTarget("")}, nil
	}
	t := o.allTarget()
	match := t.match
	t.match = func(key []byte) bool {
		r, _, _, ok := object.ParseKey(strings.TrimPrefix(string(key), o.prefix))
		return ok && !noisy(r) && (match == nil || match(key))
	}
	return append(targets{t}, o.secondPrefix()...), nil
}

// linesSince drops the lines that are known to be older than since: by their own time, or else by
// that of a later revision. The lines are in revision order.
func linesSince(lines []*logLine, since time.Time) (kept []*logLine) {
	limit, older := formatTime(since), false // these texts sort like the times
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

// logLine is a version as log prints it.
type logLine struct {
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

func (o *objectReader) lineOf(e *entry) *logLine {
	c := o.changeOf(e)
	line := &logLine{Revision: e.Revision, Since: e.Unseen, By: c.By, Namespace: e.namespace, Name: e.title(), Change: logChanged}
	line.date(e, c.At)
	switch {
	case e.Deleted:
		line.Change = logDeleted
	case e.Created == e.Revision:
		line.Change = logCreated
	case e.Before == nil:
		line.Change = logOldest
	}
	if e.err != nil && (e.resource.Name != "" || !errors.Is(e.err, object.ErrNotObject)) { // other keys may hold anything
		line.Problem = e.err.Error()
	}
	for _, f := range c.Fields {
		if beginsDeletion(f) {
			line.Change = logDeleting
		}
		line.Fields = append(line.Fields, logField{f.Path, f.Before, f.After})
	}
	return line
}

func beginsDeletion(f change.Field) bool {
	return f.Path == "metadata.deletionTimestamp" && f.Before == nil
}

// date sets the time, or if at is zero, the limits that are known.
func (l *logLine) date(e *entry, at time.Time) {
	switch l.Time = ""; {
	case !at.IsZero():
		l.Time = formatTime(at)
	case !e.Until.IsZero():
		l.Until = formatTime(e.Until)
		if !e.After.IsZero() {
			l.After = formatTime(e.After)
		}
	}
}

// managerHistory has hashes of the managedFields that each key has had.
type managerHistory struct {
	reader *objectReader
	seen   map[[sha256.Size]byte]bool
	last   map[string][sha256.Size]byte
}

func (o *objectReader) newManagerHistory() managerHistory {
	return managerHistory{o, make(map[[sha256.Size]byte]bool), make(map[string][sha256.Size]byte)}
}

// parse is parseKey, and also notes whether a version returns to the managedFields of an earlier
// one. They then say nothing about this write. It must see the versions of a key in order.
func (h managerHistory) parse(v *past.Version) *entry {
	e := h.reader.parseKey(v)
	now, _ := h.reader.decodeUnmasked(e.key, e.Value, e.Revision) // changeOf reports the error
	entries := nested.List(now.Fields, "metadata", "managedFields")
	if e.Deleted || len(entries) == 0 {
		delete(h.last, e.key)
		return e
	}
	sum := sha256.Sum256(fmt.Append(nil, e.key, entries))
	e.writtenBack = h.seen[sum] && h.last[e.key] != sum
	h.seen[sum], h.last[e.key] = true, sum
	return e
}

// dropStatus removes the fields of the status, and reports whether the line still says
// anything.
func (l *logLine) dropStatus() bool {
	all := len(l.Fields)
	l.Fields = slices.DeleteFunc(l.Fields, func(f logField) bool {
		return f.Path == "status" || strings.HasPrefix(f.Path, "status.")
	})
	return l.Change != logChanged || l.Problem != "" || len(l.Fields) > 0 || all == 0
}

// unknown is printed if the objects do not contain the information.
const unknown = "unknown"

// formatTime formats a time as Kubernetes does.
func formatTime(at time.Time) string { return at.UTC().Format(time.RFC3339) }

// changeOf returns what was changed between a version and the one before it, and sets the
// entry's object. It masks the values of Secrets, unless --show-secrets is set.
func (o *objectReader) changeOf(e *entry) (c change.Change) {
	before, beforeErr := o.decodeUnmasked(e.key, e.Before, e.Revision)
	now := before // a deleted object has only this one
	if !e.Deleted {
		now, e.err = o.decodeUnmasked(e.key, e.Value, e.Revision)
	}
	switch {
	case e.Deleted || now.Fields == nil:
	case e.Created == e.Revision:
		c = change.Created(now.Fields)
	case beforeErr != nil && len(e.Before) > 0: // a repair, whose managedFields may be those of an old version
	case beforeErr != nil:
		c = change.Last(now.Fields)
		if began := change.DeletionBegan(now.Fields); began.After(c.At) { // managedFields do not record it
			c.At = began
		}
	default:
		c = change.Between(before.Fields, now.Fields)
		if bypassed(e, c, change.Last(before.Fields).At) {
			c.By, c.At = nil, time.Time{}
		}
	}
	if e.writtenBack && !slices.ContainsFunc(c.Fields, beginsDeletion) {
		c.By, c.At = nil, time.Time{}
	}
	if c.At.IsZero() {
		c.At = e.Time
	}
	if o.masksChange(e.key, now) || beforeErr == nil && o.masksChange(e.key, before) {
		now.Mask()
		before.Mask()
		harmless := change.Compare(before.Fields, now.Fields)
		for i, f := range c.Fields {
			c.Fields[i].Before, c.Fields[i].After = maskedValue(f.Before), maskedValue(f.After)
			if at := slices.IndexFunc(harmless, func(h change.Field) bool { return h.Path == f.Path }); at >= 0 {
				c.Fields[i] = harmless[at]
			} else if end := strings.IndexFunc(f.Path, unicode.IsControl); end >= 0 { // a damaged key can include its value
				c.Fields[i].Path = f.Path[:end] + masked
			}
		}
	}
	e.object = now
	return c
}

// bypassed reports whether a change only seems to be from the second of an earlier write, because
// it left managedFields as they were, as etcdctl put does. The store's own time disproves that.
// A change of the UID is such a write as well, since an API server refuses it.
func bypassed(e *entry, c change.Change, earlier time.Time) bool {
	const clockSkew = 5 * time.Second
	if slices.ContainsFunc(c.Fields, func(f change.Field) bool { return f.Path == "metadata.uid" && f.Before != nil }) {
		return true
	}
	if c.At.IsZero() || c.At.After(earlier) || slices.ContainsFunc(c.Fields, beginsDeletion) {
		return false
	}
	limit := c.At.Add(clockSkew)
	return e.Time.After(limit) || e.After.After(limit)
}

var logFormats = map[string]func(io.Writer, []*logLine) error{
	"":     func(w io.Writer, lines []*logLine) error { return printLog(w, lines, 3) },
	"wide": func(w io.Writer, lines []*logLine) error { return printLog(w, lines, 0) },
	"json": func(w io.Writer, lines []*logLine) error {
		for _, line := range lines {
			text, err := json.Marshal(line)
			if err != nil {
				return err
			}
			if _, err := fmt.Fprintln(w, escape(string(text))); err != nil {
				return err
			}
		}
		return nil
	},
}

// printLog prints at most this many fields of a change; 0 means all.
func printLog(w io.Writer, lines []*logLine, most int) error {
	out := newColumns(w)
	fmt.Fprintln(out, "REVISION\tTIME\tBY\tOBJECT\tCHANGE")
	for _, line := range lines {
		name := line.Name
		if line.Namespace != "" {
			name += " -n " + line.Namespace
		}
		by := cmp.Or(strings.Join(line.By, ","), unknown)
		fmt.Fprintf(out, "%s\t%s\t%s\t%s\t%s\n", line.at(), line.when(), escape(by), escape(name), escape(line.describe(most)))
	}
	return out.Flush()
}

// at returns the revision. For a deletion, this can be a range that contains it.
func (l *logLine) at() string {
	if l.Since != 0 && l.Change == logDeleted && l.Since+1 < l.Revision {
		return fmt.Sprintf("%d-%d", l.Since+1, l.Revision)
	}
	return fmt.Sprint(l.Revision)
}

// when returns the time, or the times before and after.
func (l *logLine) when() string {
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

// describe returns what was changed.
func (l *logLine) describe(most int) string {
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
