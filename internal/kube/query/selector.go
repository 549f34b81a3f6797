package query

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Selector is a condition on labels, like kubectl's -l.
type Selector []requirement

// requirement is one part of a selector: a label must exist, or must have one of some
// values, or must be an integer beyond a limit. With not, the opposite must be true.
type requirement struct {
	label  string
	values []string // nil: any
	not    bool
	order  string // "<" or ">" to compare the label with limit
	limit  int64
}

// requirementText matches label, !label, label=value, label!=value, label in (a,b),
// label notin (a,b), label>1 and label<1.
var requirementText = regexp.MustCompile(`^\s*(?:(!)\s*([\w./-]+)|([\w./-]+)(?:\s*(==?|!=)\s*([\w.-]*)|\s+(in|notin)\s*\(([\w.,\s-]*)\)|\s*([<>])\s*(\d+))?)\s*(?:,|$)`)

// ParseSelector parses the value of kubectl's -l.
func ParseSelector(text string) (Selector, error) {
	var s Selector
	for rest := text; strings.TrimSpace(rest) != ""; {
		m := requirementText.FindStringSubmatch(rest)
		if m == nil {
			return nil, ErrArgument.Errorf("-l %q: write label=value, label!=value, label>1, label<1, label, !label, or label in (a,b), "+
				"with commas between them", text)
		}
		r := requirement{label: m[2] + m[3], not: m[1] == "!" || m[4] == "!=" || m[6] == "notin"}
		switch {
		case m[4] != "":
			r.values = []string{m[5]}
		case m[6] != "":
			for value := range strings.SplitSeq(m[7], ",") {
				r.values = append(r.values, strings.TrimSpace(value))
			}
		case m[8] != "":
			limit, err := strconv.ParseInt(m[9], 10, 64)
			if err != nil {
				return nil, ErrArgument.Errorf("-l %q: %s is too large", text, m[9])
			}
			r.order, r.limit = m[8], limit
		}
		s = append(s, r)
		rest = rest[len(m[0]):]
	}
	return s, nil
}

// Matches reports whether the labels of an object match.
func (s Selector) Matches(o object.Object) bool {
	labels := nested.Map(o.Fields, "metadata", "labels")
	for _, r := range s {
		value, has := labels[r.label].(string)
		if has && r.values != nil {
			has = slices.Contains(r.values, value)
		}
		if r.order != "" {
			n, err := strconv.ParseInt(value, 10, 64)
			has = err == nil && (r.order == "<" && n < r.limit || r.order == ">" && n > r.limit)
		}
		if has == r.not {
			return false
		}
	}
	return true
}

// Selects applies the selector to an entry. An object that cannot be read has unknown labels: it
// is left out, and remembered in Unmatched.
func (o *Store) Selects(e *Entry) bool {
	plain := e.Resource.Name == "" && (e.Err == nil || errors.Is(e.Err, object.ErrNotObject))
	if len(o.Labels) == 0 || e.Object.Fields != nil || plain {
		return o.Labels.Matches(e.Object)
	}
	if o.Unmatched == nil {
		o.Unmatched = make(map[string]bool)
	}
	o.Unmatched[e.Key] = true
	return false
}

// SelectedBefore reports whether the selector matched the value that an entry replaced.
func (o *Store) SelectedBefore(e *Entry, value []byte) bool {
	if len(o.Labels) == 0 {
		return false
	}
	before, err := o.DecodeUnmasked(e.Key, value, e.Revision)
	return err == nil && o.Labels.Matches(before)
}
