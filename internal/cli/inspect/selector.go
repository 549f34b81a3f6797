package inspect

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/object"
)

// selector is a condition on labels, like kubectl's -l.
type selector []requirement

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

func parseSelector(text string) (selector, error) {
	var s selector
	for rest := text; strings.TrimSpace(rest) != ""; {
		m := requirementText.FindStringSubmatch(rest)
		if m == nil {
			return nil, config.Usagef("-l %q: write label=value, label!=value, label>1, label<1, label, !label, or label in (a,b), with commas between them", text)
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
				return nil, config.Usagef("-l %q: %s is too large", text, m[9])
			}
			r.order, r.limit = m[8], limit
		}
		s = append(s, r)
		rest = rest[len(m[0]):]
	}
	return s, nil
}

// matches reports whether the labels of an object match.
func (s selector) matches(o object.Object) bool {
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

// selects applies the selector to an entry. An object that cannot be read has unknown labels: it
// is left out, and remembered for warnUnmatched.
func (o *objectReader) selects(e *entry) bool {
	plain := e.resource.Name == "" && (e.err == nil || errors.Is(e.err, object.ErrNotObject))
	if len(o.labels) == 0 || e.object.Fields != nil || plain {
		return o.labels.matches(e.object)
	}
	if o.unmatched == nil {
		o.unmatched = make(map[string]bool)
	}
	o.unmatched[e.key] = true
	return false
}

// selectedBefore reports whether the selector matched the value that an entry replaced.
func (o *objectReader) selectedBefore(e *entry, value []byte) bool {
	if len(o.labels) == 0 {
		return false
	}
	before, err := o.decodeUnmasked(e.key, value, e.Revision)
	return err == nil && o.labels.matches(before)
}

func (o *objectReader) warnUnmatched(cmd *cobra.Command) {
	if len(o.unmatched) > 0 {
		cli.Warnf(cmd, "-l left out %d objects whose labels cannot be read: they are encrypted (use --encryption-provider-config), damaged or compacted", len(o.unmatched))
	}
}

// warnUnselectedNamespace warns if the selector leaves out a namespace but selects objects in it.
func (u *undeleter) warnUnselectedNamespace(e *entry) {
	if e.resource.Group != "" || e.resource.Name != "namespaces" {
		return
	}
	for _, c := range u.candidates {
		if u.parseKey(&c.Version).namespace == e.name && u.labels.matches(u.peek(&c.Version).object) {
			u.notef("%s does not match the label selector; if it is gone, first restore it without -l and with --no-contents", fullTitle(e))
			return
		}
	}
}
