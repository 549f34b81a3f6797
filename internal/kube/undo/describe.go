package undo

import (
	"fmt"
	"strings"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/undo/decide"
	"github.com/keelson-io/keelson/pkg/past/change"
	"github.com/keelson-io/keelson/pkg/printable"
)

// The limits of a step's diff.
const (
	maxLines = 12
	maxValue = 60
)

// Diff returns what a step changes in its object, masked and safe to print.
func (p *Plan) Diff(s *decide.Step) []string {
	if s.Action != decide.Revert {
		return nil
	}
	current := s.Now.Fields
	if served := p.served[s]; served != nil {
		current = served
	}
	if decide.Same(current, s.Target) {
		return []string{"metadata.managedFields"}
	}
	return describe(p.masker.Differences(s.Key, current, s.Target))
}

// describe returns a short diff of masked fields.
func describe(fields []change.Field) (lines []string) {
	for _, f := range fields {
		before, after := nested.String(f.Before), nested.String(f.After)
		switch {
		case f.Path == objects.LastAppliedPath && len(fields) > 1:
		case strings.Contains(before, "\n") && strings.Contains(after, "\n"):
			lines = append(append(lines, f.Path+":"), changedLines(before, after)...)
		default:
			before, after = excerpts(decide.ValueText(f.Before), decide.ValueText(f.After))
			lines = append(lines, f.Path+": "+before+" → "+after)
		}
	}
	if len(lines) > maxLines+1 {
		lines = append(lines[:maxLines], fmt.Sprintf("… %d more lines", len(lines)-maxLines))
	}
	for i, line := range lines {
		lines[i] = printable.Line(line)
	}
	return lines
}

// excerpts shortens two texts to the part where they begin to differ.
func excerpts(a, b string) (string, string) {
	const context = 20
	x, y, common := []rune(a), []rune(b), 0
	for common < min(len(x), len(y)) && x[common] == y[common] {
		common++
	}
	if max(len(x), len(y)) > maxValue && common > context {
		a, b = "…"+string(x[common-context:]), "…"+string(y[common-context:])
	}
	return shorten(a, maxValue), shorten(b, maxValue)
}

func shorten(text string, most int) string {
	if runes := []rune(text); len(runes) > most {
		return string(runes[:most]) + "…"
	}
	return text
}

func changedLines(before, after string) (lines []string) {
	_, hunks, _ := strings.Cut(string(diff.Diff("a", []byte(before), "b", []byte(after))), "\n@@")
	for line := range strings.SplitSeq(hunks, "\n") {
		if strings.HasPrefix(line, "-") || strings.HasPrefix(line, "+") {
			lines = append(lines, "  "+shorten(line, 2*maxValue))
		}
	}
	return lines
}
