package config

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestFlagsPage: docs/flags.md has what becomes of etcd's flags, as etcdFlags has it.
func TestFlagsPage(t *testing.T) {
	page, err := os.ReadFile("../../docs/flags.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := 0
	for _, f := range etcdFlags {
		if f.support == supported {
			continue
		}
		rows++
		if line := fmt.Sprintf("| `%s` | %s |\n", f.name, f.reason); !strings.Contains(string(page), line) {
			t.Errorf("docs/flags.md lacks: %s", line)
		}
	}
	if n := strings.Count(string(page), "\n| `"); n != rows {
		t.Errorf("docs/flags.md has %d flags, etcdFlags %d", n, rows)
	}
}
