package root

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestCommandTable: the table in ARCHITECTURE.md has a row for each command, and names only packages that exist.
func TestCommandTable(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../ARCHITECTURE.md")
	testaid.Must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Commands\n")
	section, _, _ = strings.Cut(section, "\n## ")
	quoted := regexp.MustCompile("`([^`]+)`")
	listed := map[string]bool{}
	for _, row := range regexp.MustCompile(`(?m)^\|(.*?)\|(.*)$`).FindAllStringSubmatch(section, -1) {
		for _, name := range quoted.FindAllStringSubmatch(row[1], -1) {
			listed[name[1]] = true
		}
		for _, pkg := range quoted.FindAllStringSubmatch(row[2], -1) {
			if files, err := filepath.Glob(filepath.Join("../../..", pkg[1], "*.go")); err != nil || len(files) == 0 {
				t.Errorf("ARCHITECTURE.md names the package %s, which does not exist (%v)", pkg[1], err)
			}
		}
	}
	for _, c := range New().Commands() {
		if !c.Hidden && !listed[c.Name()] {
			t.Errorf("add the command %s to the table in ARCHITECTURE.md", c.Name())
		}
	}
}
