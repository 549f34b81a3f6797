package undo

import (
	"fmt"
	"strings"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
)

// The limits of a step's diff.
const (
	maxLines = 12
	maxValue = 60
)

// DiffLine is a line of a step's diff. Each part may be empty.
type DiffLine struct{ Label, Removed, Added string }

// Arrow returns what goes between Removed and Added.
func (l DiffLine) Arrow() string {
	if l.Removed == "" || l.Added == "" {
		return ""
	}
	return " → "
}

// Diff returns what a step changes in its object, masked and safe to print.
func (p *Plan) Diff(s *decide.Step) []DiffLine {
	if s.Action != decide.Revert {
		return nil
	}
	current := s.Now.Fields
	if goal := p.confirmed[s]; goal != nil {
		current = goal.Before()
	}
	if nested.Same(current, s.Target) {
		return []DiffLine{{Label: "metadata." + model.ManagersField}}
	}
	return describe(p.masker.Differences(s.Key, current, s.Target))
}

// describe returns a short diff of masked fields.
func describe(fields []change.Field) (lines []DiffLine) {
	for _, f := range fields {
		before, after := nested.String(f.Before), nested.String(f.After)
		switch {
		case f.Path == query.LastAppliedPath && len(fields) > 1:
		case strings.Contains(before, "\n") && strings.Contains(after, "\n"):
			lines = append(append(lines, DiffLine{Label: f.Path + ":"}), changedLines(before, after)...)
		default:
			before, after = query.Excerpts(decide.ValueText(f.Before), decide.ValueText(f.After), maxValue)
			lines = append(lines, DiffLine{f.Path + ": ", before, after})
		}
	}
	if len(lines) > maxLines+1 {
		lines = append(lines[:maxLines], DiffLine{Label: fmt.Sprintf("… %d more lines", len(lines)-maxLines)})
	}
	for i, line := range lines {
		lines[i] = DiffLine{printable.Line(line.Label), printable.Line(line.Removed), printable.Line(line.Added)}
	}
	return lines
}

func changedLines(before, after string) (lines []DiffLine) {
	_, hunks, _ := strings.Cut(string(diff.Diff("a", []byte(before), "b", []byte(after))), "\n@@")
	for line := range strings.SplitSeq(hunks, "\n") {
		switch line = query.Shorten(line, 2*maxValue); {
		case strings.HasPrefix(line, "-"):
			lines = append(lines, DiffLine{Label: "  ", Removed: line})
		case strings.HasPrefix(line, "+"):
			lines = append(lines, DiffLine{Label: "  ", Added: line})
		}
	}
	return lines
}
