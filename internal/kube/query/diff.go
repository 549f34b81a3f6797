package query

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Diff compares two states, of one store or of two.
type Diff struct {
	First, Second *Store
	Revision      [2]int64
	Summary       bool    // one line for each key
	Found         bool    // set by Differing: one side has a selected key
	Thinned       Thinned // set by Differing: the keys that cannot be compared
	Unkept        Unkept  // likewise
}

// Differing returns the keys whose values differ. It keeps only hashes of the values. It fails if
// a named object is on neither side.
func (m *Diff) Differing(ctx context.Context, what Targets) (map[string]bool, error) {
	s, missing := what.Selection(), slices.DeleteFunc(slices.Clone(what), func(t Target) bool { return t.Label == "" })
	s.Thinned, m.Thinned = true, make(Thinned)
	m.Unkept = make(Unkept)
	s.Unkept = m.Unkept.Add
	found := func(v *past.Version) {
		m.Thinned.Add(m.First, v)
		m.Found = true
		missing = slices.DeleteFunc(missing, func(t Target) bool { return t.Matches(v.Key) })
	}
	first := make(map[string][sha256.Size]byte)
	if err := m.First.Live(ctx, s, m.Revision[0], func(v *past.Version) error {
		found(v)
		first[string(v.Key)] = sha256.Sum256(v.Value)
		return nil
	}); err != nil {
		return nil, err
	}
	differing := make(map[string]bool)
	err := m.Second.Live(ctx, s, m.Revision[1], func(v *past.Version) error {
		found(v)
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
	maps.DeleteFunc(differing, func(key string, _ bool) bool {
		return !m.First.MayRead(key) || !m.Second.MayRead(key) || m.Thinned[key] != nil || m.Unkept.Has(key)
	})
	m.Found = m.Found || m.Unkept.Asked(what)
	missing = slices.DeleteFunc(missing, func(t Target) bool { return m.Unkept.Asked(Targets{t}) })
	if err == nil && len(missing) > 0 {
		err = ErrNotStored.Errorf("not found on either side: %s, at revisions %d and %d; keelson log shows whether it was deleted",
			missing[0].Label, m.Revision[0], m.Revision[1])
	}
	return differing, err
}

// Difference says how the two sides of a key differ.
type Difference struct {
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	Change    string `json:"change"`
	Diff      string `json:"diff,omitempty"` // empty in a summary

	title string
}

// String returns whole lines.
func (d Difference) String() string { return cmp.Or(d.Diff, d.Change+"   "+d.title+"\n") }

// Each calls fn with the differences in the order of keys. An object that was only encrypted again has none.
func (m *Diff) Each(ctx context.Context, s past.Selection, differing map[string]bool, fn func(Difference) error) error {
	match := s.Match
	s.Match = func(key []byte) bool { return differing[string(key)] && (match == nil || match(key)) }
	first := make(map[string]*Entry)
	show := func(a, b *Entry) error {
		d, err := m.describe(a, b)
		if d.Change == "" || err != nil {
			return err
		}
		return fn(d)
	}
	if err := m.First.Live(ctx, s, m.Revision[0], func(v *past.Version) error {
		e := m.First.ParseKey(v)
		e.Version.Key, e.Value = slices.Clone(v.Key), slices.Clone(v.Value)
		first[string(v.Key)] = e
		return nil
	}); err != nil {
		return err
	}
	if err := m.Second.Live(ctx, s, m.Revision[1], func(v *past.Version) error {
		key := string(v.Key)
		a := first[key]
		delete(first, key)
		return show(a, m.Second.Peek(v))
	}); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(first)) {
		if err := show(first[key], nil); err != nil {
			return err
		}
	}
	return nil
}

// describe returns how the two sides of a key differ, or zero. One side may be nil.
func (m *Diff) describe(a, b *Entry) (d Difference, err error) {
	if a != nil {
		a = m.First.Peek(&a.Version)
	}
	one := cmp.Or(b, a)
	if (a == nil || !m.First.SelectedBefore(one, a.Value)) && !m.First.Selects(one) {
		return d, nil
	}
	var before, after []byte
	if !m.Summary || !fieldsDiffer(a, b) { // a summary needs the texts only in doubt
		before, after, err = m.First.DiffTexts(a, b)
		if err != nil || bytes.Equal(before, after) {
			return d, err
		}
	}
	d = Difference{Namespace: one.Namespace, Name: one.Title(), Change: logChanged, title: one.FullTitle()}
	switch {
	case a == nil:
		d.Change = logCreated
	case b == nil:
		d.Change = logDeleted
	}
	if m.Summary {
		return d, nil
	}
	title := func(side int, o *Store) string {
		return fmt.Sprintf("%s, revision %d of %s", d.title, m.Revision[side], o.Name)
	}
	_, d.Diff, _ = strings.Cut(string(diff.Diff(title(0, m.First), before, title(1, m.Second), after)), "\n") // the first line is redundant
	return d, nil
}

// fieldsDiffer reports whether the texts of two entries are sure to differ. One may be nil.
func fieldsDiffer(a, b *Entry) bool {
	if a == nil || b == nil {
		return true
	}
	return a.Object.Fields != nil && b.Object.Fields != nil && len(change.Compare(a.Object.Fields, b.Object.Fields)) > 0
}

// Text returns the text to compare: an object without the fields that each write changes,
// or a value.
func (e *Entry) Text() ([]byte, error) {
	switch {
	case e == nil:
		return nil, nil
	case e.Object.Fields != nil:
		if metadata, ok := e.Object.Fields["metadata"].(map[string]any); ok {
			delete(metadata, "resourceVersion")
			delete(metadata, "generation")
		}
		return e.Object.YAML()
	case !errors.Is(e.Err, object.ErrNotObject):
		return fmt.Appendf(nil, "%s, written at revision %d\n", e.Err, e.Revision), nil
	case utf8.Valid(e.Value):
		return append(e.Value, '\n'), nil
	}
	return fmt.Appendf(nil, "%d binary bytes, SHA-256 %x\n", len(e.Value), sha256.Sum256(e.Value)), nil
}

// DiffTexts masks two results of Peek, and returns the texts to compare. Either entry may be nil.
func (o *Store) DiffTexts(a, b *Entry) (before, after []byte, err error) {
	o.maskDifference(a, b)
	if before, err = a.Text(); err == nil {
		after, err = b.Text()
	}
	return before, after, err
}
