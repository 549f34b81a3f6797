package cmd

import (
	"regexp"
	"strings"
	"testing"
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
