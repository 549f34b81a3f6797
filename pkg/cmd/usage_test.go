package cmd

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/keelson-io/keelson/pkg/config"
)

// TestShortHelp: keelson --help fits two screens, and names every command and only real flags.
func TestShortHelp(t *testing.T) {
	help := mustRun(t, "--help")
	if lines := strings.Count(help, "\n"); lines > 60 {
		t.Errorf("the help has %d lines", lines)
	}
	root := New()
	for _, cmd := range root.Commands() {
		listed := regexp.MustCompile(`(?m)^  (\w+, |keelson )*` + cmd.Name() + `\b`)
		if cmd.IsAvailableCommand() && !listed.MatchString(help) {
			t.Errorf("the help does not list the command %s", cmd.Name())
		}
	}
	for _, found := range regexp.MustCompile(`(?m)^  --([a-z-]+)`).FindAllStringSubmatch(help, -1) {
		if root.Flags().Lookup(found[1]) == nil {
			t.Errorf("there is no flag --%s", found[1])
		}
	}
}

// TestHelpWidth: no line of any help is wider than a terminal.
func TestHelpWidth(t *testing.T) {
	texts := []string{rootHelp(nil, false), rootHelp(config.New().Groups(), true)}
	for pending := New().Commands(); len(pending) > 0; pending = slices.Concat(pending[1:], pending[0].Commands()) {
		texts = append(texts, commandHelp(pending[0]))
	}
	for line := range strings.SplitSeq(strings.Join(texts, ""), "\n") {
		if utf8.RuneCountInString(line) > helpWidth {
			t.Errorf("too wide: %s", line)
		}
	}
}
