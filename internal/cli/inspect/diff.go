package inspect

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
)

const diffHelp = `Diff compares objects or keys at two revisions or times, or in two locations, such as
a backup and a running server. By default it compares the last compaction, or the
start of the retained history, with now.

Without names it compares all objects of the namespace except events and leases. The
exit code is 0 if nothing differs, 1 if something does, and 2 after an error.`

const diffExamples = `  # Changes since the oldest stored revision, and in the last two minutes
  keelson diff -n shop --summary
  keelson diff deploy/web -n shop --at=2m

  # Between two revisions
  keelson diff deploy/web -n shop --revision=48211 --to-revision=48230

  # Between a backup and the running server
  keelson diff -n shop --from=backup.db --to=http://127.0.0.1:2379`

// comparison holds the two sides of a diff.
type comparison struct {
	to            string
	revision      [2]int64
	at            [2]string
	twoLocations  bool
	summary       bool
	found         bool // one side has a selected key
	first, second *objectReader
}

func newDiff(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "diff [TYPE[/NAME]…]",
		Short:   "Compare objects at two revisions or times, or in two locations",
		Long:    diffHelp,
		Example: diffExamples,
	}
	flags, m := addObjectFlags(cmd), &comparison{}
	f := cmd.Flags()
	f.StringVar(&m.to, "to", "", "second `location` (default the same as the first)")
	f.Int64Var(&m.revision[0], "revision", 0, "first `revision`")
	f.StringVar(&m.at[0], "at", "", "first `time`, instead of --revision: "+timeFormats)
	f.Int64Var(&m.revision[1], "to-revision", 0, "second `revision` (default the newest)")
	f.StringVar(&m.at[1], "to-at", "", "second `time`, instead of --to-revision")
	f.BoolVar(&m.summary, "summary", false, "print one line for each object: created, changed or deleted")
	flags.access.AddSecond(f)
	cmd.RunE = readOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		n, err := m.compare(ctx, cmd, flags, environ, args)
		if err != nil {
			return &cli.CompareError{Err: err}
		}
		if n > 0 {
			return &cli.LoggedError{Err: cli.ErrDifferent} // the difference is on stdout
		}
		return nil
	})
	return cmd
}

// compare prints the differences between the two sides, and returns the number of keys
// that differ.
func (m *comparison) compare(ctx context.Context, cmd *cobra.Command, flags *objectFlags, environ, args []string) (n int, err error) {
	if err := m.open(ctx, cmd, flags, environ); err != nil {
		return 0, err
	}
	defer func() {
		err = errors.Join(err, m.first.Close())
		if m.twoLocations {
			err = errors.Join(err, m.second.Close())
		}
	}()
	what, err := m.first.findOrDefault(ctx, args)
	if err != nil {
		return 0, err
	}
	fromOldest := !m.twoLocations && m.revision[0] == 0 && m.at[0] == ""
	if err := m.resolveRevisions(ctx, cmd); err != nil {
		return 0, err
	}
	if _, oldest := m.first.Revisions(); fromOldest && oldest > 1 {
		cli.Notef(cmd, "%s, so earlier changes are not shown; a backup may have them (--from)", m.first.historyStart())
	}
	differing, err := m.differing(ctx, what)
	if err == nil && !m.found {
		advice := "check the names"
		if what.namespaced() {
			advice += " and the namespace (-n or -A)"
		}
		cli.Warnf(cmd, "nothing was compared: neither side has such objects or keys; %s", advice)
	} else if err == nil && len(differing) == 0 && len(args) == 0 && namespaceHint(cmd, what) != "" {
		cli.Notef(cmd, "only the namespace default was compared; for others, use -n or -A")
	}
	if err != nil || len(differing) == 0 {
		return 0, err
	}
	if m.summary { // its lines do not name the sides
		cli.Notef(cmd, "comparing revision %d of %s with revision %d of %s", m.revision[0], m.first.location, m.revision[1], m.second.location)
	}
	n, err = m.print(ctx, cmd.OutOrStdout(), what.selection(), differing)
	m.first.warnUnmatched(cmd)
	if err == nil && n == 0 && len(m.first.unmatched) > 0 {
		err = errors.New("only objects with unknown labels differ")
	}
	return n, err
}

func (m *comparison) open(ctx context.Context, cmd *cobra.Command, flags *objectFlags, environ []string) (err error) {
	if err := flags.access.Complete(cmd.Flags(), environ); err != nil {
		return err
	}
	var states [2]continuous.Moment
	for i, flag := range []string{"--at", "--to-at"} {
		if states[i], err = moment(m.revision[i], m.at[i]); err != nil {
			return forFlag(flag, err)
		}
	}
	from, err := m.firstSources(ctx, cmd, flags, environ, states)
	for _, state := range states {
		if err == nil && !m.twoLocations { // with two, each side is read up to its state
			err = checkBetweenTimelines(ctx, cmd, from, state)
		}
	}
	if err != nil {
		return err
	}
	var to source
	if m.twoLocations {
		cli.WarnIfPassword(cmd, m.to, "PGPASSWORD")
		found, err := timelinesAt(ctx, cmd, m.to, cmp.Or(between(states[1], states[1]), onlyNewest))
		if found != nil {
			to = found[0]
		} else if err == nil {
			to.Location, err = cli.ParseLocation(m.to)
		}
		if err != nil {
			return err
		}
		flags.access.TwoServers = to.Kind == cli.KindServer && slices.ContainsFunc(from, func(f source) bool { return f.Kind == cli.KindServer })
	}
	history := !m.twoLocations || m.revision[0] != 0 || m.at[0] != ""
	if m.first, err = flags.openSources(ctx, cmd, from, history); err != nil {
		return err
	}
	m.second = m.first
	if m.twoLocations {
		if m.second, err = flags.openLocation(ctx, cmd, to, true); err != nil {
			return errors.Join(err, m.first.Close())
		}
		m.first.otherSide = m.second
	}
	return nil
}

// firstSources returns the sources of the first side. Two timelines of one backup count as two
// locations: after a restore to an earlier state, they cannot be joined into one history.
func (m *comparison) firstSources(ctx context.Context, cmd *cobra.Command, flags *objectFlags, environ []string, states [2]continuous.Moment) ([]source, error) {
	if m.to == "" {
		flags.window = between(states[0], states[1])
		from, err := flags.sources(ctx, cmd, environ)
		other := func(s source) bool { return s.timeline == nil || s.timeline.backup != from[0].timeline.backup }
		if err != nil || len(from) < 2 || states[0] == (continuous.Moment{}) || slices.ContainsFunc(from, other) {
			return from, err
		}
		m.to = from[0].Address
	}
	m.twoLocations, flags.window = true, cmp.Or(between(states[0], states[0]), onlyNewest)
	return flags.sources(ctx, cmd, environ)
}

// resolveRevisions determines the revisions to compare.
func (m *comparison) resolveRevisions(ctx context.Context, cmd *cobra.Command) (err error) {
	for i, o := range []*objectReader{m.first, m.second} {
		if m.at[i] == "" {
			continue
		}
		if m.revision[i] != 0 {
			return config.Usagef("both a revision and a time are given for one side; use only one of them")
		}
		until, err := parseTime(m.at[i], time.Now())
		if err != nil {
			return err
		}
		if m.revision[i], err = o.revisionAt(ctx, cmd, until); err != nil {
			return err
		}
	}
	newest, compacted := m.first.Revisions()
	switch {
	case m.revision[0] == 0 && m.twoLocations:
		m.revision[0] = newest
	case m.revision[0] == 0:
		m.revision[0] = max(compacted, 1)
	}
	if m.revision[1] == 0 {
		m.revision[1], _ = m.second.Revisions()
	}
	return nil
}

// differing returns the keys whose values differ. It keeps only hashes of the values. It fails if
// a named object is on neither side.
func (m *comparison) differing(ctx context.Context, what targets) (map[string]bool, error) {
	s, missing := what.selection(), slices.DeleteFunc(slices.Clone(what), func(t target) bool { return t.label == "" })
	found := func(key []byte) {
		m.found = true
		missing = slices.DeleteFunc(missing, func(t target) bool { return t.matches(key) })
	}
	first := make(map[string][sha256.Size]byte)
	if err := m.first.Live(ctx, s, m.revision[0], func(v *past.Version) error {
		found(v.Key)
		first[string(v.Key)] = sha256.Sum256(v.Value)
		return nil
	}); err != nil {
		return nil, err
	}
	differing := make(map[string]bool)
	err := m.second.Live(ctx, s, m.revision[1], func(v *past.Version) error {
		found(v.Key)
		key := string(v.Key)
		if digest, ok := first[key]; !ok || digest != sha256.Sum256(v.Value) {
			differing[key] = true
		}
		delete(first, key)
		return nil
	})
	for key := range first { // keys that exist only on the first side
		differing[key] = true
	}
	// A key that one side hides from the user was neither created nor deleted.
	maps.DeleteFunc(differing, func(key string, _ bool) bool { return !m.first.mayRead(key) || !m.second.mayRead(key) })
	if err == nil && len(missing) > 0 {
		err = fmt.Errorf("not found on either side: %s, at revisions %d and %d; keelson log shows whether it was deleted", missing[0].label, m.revision[0], m.revision[1])
	}
	return differing, err
}

// print prints the differences in the order of keys, and returns how many keys have one.
// An object that was only encrypted again has none.
func (m *comparison) print(ctx context.Context, w io.Writer, s past.Selection, differing map[string]bool) (n int, err error) {
	match := s.Match
	s.Match = func(key []byte) bool { return differing[string(key)] && (match == nil || match(key)) }
	first := make(map[string]*entry)
	show := func(a, b *entry) error {
		text, err := m.describe(a, b)
		if text == "" || err != nil {
			return err
		}
		n++
		_, err = io.WriteString(w, escapeLines(text))
		return err
	}
	if err := m.first.Live(ctx, s, m.revision[0], func(v *past.Version) error {
		e := m.first.parseKey(v)
		e.Value = slices.Clone(v.Value)
		first[string(v.Key)] = e
		return nil
	}); err != nil {
		return n, err
	}
	if err := m.second.Live(ctx, s, m.revision[1], func(v *past.Version) error {
		key := string(v.Key)
		a := first[key]
		delete(first, key)
		return show(a, m.second.parseKey(v))
	}); err != nil {
		return n, err
	}
	for _, key := range slices.Sorted(maps.Keys(first)) {
		if err := show(first[key], nil); err != nil {
			return n, err
		}
	}
	return n, nil
}

// describe returns how the two sides of a key differ, or "". One side may be nil.
func (m *comparison) describe(a, b *entry) (string, error) {
	m.first.decodeForDiff(a)
	m.second.decodeForDiff(b)
	one := cmp.Or(b, a)
	if (a == nil || !m.first.selectedBefore(one, a.Value)) && !m.first.selects(one) {
		return "", nil
	}
	m.first.maskDifference(a, b)
	before, err := a.text()
	if err != nil {
		return "", err
	}
	after, err := b.text()
	if err != nil || bytes.Equal(before, after) {
		return "", err
	}
	name := escape(one.title())
	if one.namespace != "" {
		name += " -n " + escape(one.namespace)
	}
	switch {
	case m.summary && a == nil:
		return logCreated + "   " + name + "\n", nil
	case m.summary && b == nil:
		return logDeleted + "   " + name + "\n", nil
	case m.summary:
		return logChanged + "   " + name + "\n", nil
	}
	title := func(side int, o *objectReader) string {
		return fmt.Sprintf("%s, revision %d of %s", name, m.revision[side], o.location)
	}
	_, lines, _ := strings.Cut(string(diff.Diff(title(0, m.first), before, title(1, m.second), after)), "\n") // the first line is redundant
	return lines, nil
}

// decodeForDiff decodes the object of an entry for maskDifference, if there is one.
func (o *objectReader) decodeForDiff(e *entry) {
	if e != nil {
		e.object, e.err = o.decodeUnmasked(e.key, e.Value, e.Revision)
	}
}

// text returns the text to compare: an object without the fields that each write changes,
// or a value.
func (e *entry) text() ([]byte, error) {
	switch {
	case e == nil:
		return nil, nil
	case e.object.Fields != nil:
		if metadata, ok := e.object.Fields["metadata"].(map[string]any); ok {
			delete(metadata, "resourceVersion")
			delete(metadata, "generation")
		}
		return e.object.YAML()
	case !errors.Is(e.err, object.ErrNotObject):
		return fmt.Appendf(nil, "%s, written at revision %d\n", e.err, e.Revision), nil
	case utf8.Valid(e.Value):
		return append(e.Value, '\n'), nil
	}
	return fmt.Appendf(nil, "%d binary bytes, SHA-256 %x\n", len(e.Value), sha256.Sum256(e.Value)), nil
}
