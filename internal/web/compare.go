package web

import (
	"bytes"
	"regexp"
	"strings"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/keelson-io/keelson/internal/base/printable"
)

// line is a line of text. Name is set if it starts a YAML field.
type line struct{ Indent, Name, Rest string }

// field matches a line that starts a YAML field.
var field = regexp.MustCompile(`^((?: |- )*)([^\s"'|>#:-][^\s:]*:)( .*)?$`)

func linesOf(text string) []line {
	parts := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	lines := make([]line, len(parts))
	for i, part := range parts {
		if m := field.FindStringSubmatch(part); m != nil {
			lines[i] = line{m[1], printable.Line(m[2]), printable.Line(m[3])}
		} else {
			lines[i].Rest = printable.Line(part)
		}
	}
	return lines
}

// pair is one row of a side-by-side diff.
type pair struct {
	Kind          string // same, changed, removed, added or gap
	Before, After string
}

// compare returns a side-by-side diff with context.
func compare(before, after string) []pair {
	text := diff.Diff("a", []byte(before), "b", []byte(after))
	var (
		pairs          []pair
		removed, added []string
	)
	flush := func() {
		for i := range max(len(removed), len(added)) {
			switch {
			case i >= len(added):
				pairs = append(pairs, pair{"removed", removed[i], ""})
			case i >= len(removed):
				pairs = append(pairs, pair{"added", "", added[i]})
			default:
				pairs = append(pairs, pair{"changed", removed[i], added[i]})
			}
		}
		removed, added = nil, nil
	}
	lines := bytes.Split(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"))
	for _, l := range lines[min(3, len(lines)):] { // the first ones are titles
		if len(l) == 0 {
			continue
		}
		content := printable.Line(string(l[1:]))
		switch l[0] {
		case '-':
			removed = append(removed, content)
		case '+':
			added = append(added, content)
		case '@':
			flush()
			if len(pairs) > 0 {
				pairs = append(pairs, pair{Kind: "gap"})
			}
		case ' ':
			flush()
			pairs = append(pairs, pair{"same", content, content})
		}
	}
	flush()
	return pairs
}
