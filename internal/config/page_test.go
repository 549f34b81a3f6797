package config

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestFlagsPage: docs/flags.md has what becomes of etcd's flags, as etcdFlags has it.
func TestFlagsPage(t *testing.T) {
	page, err := os.ReadFile("../../docs/flags.md")
	if err != nil {
		t.Fatal(err)
	}
	reasons := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(.*?)` \\| (.*) \\|$").FindAllStringSubmatch(string(page), -1) {
		for name := range strings.SplitSeq(row[1], "`, `") {
			reasons[name] = row[2]
		}
	}
	for _, f := range etcdFlags {
		if f.support == supported {
			continue
		}
		if reasons[f.name] != f.reason {
			t.Errorf("docs/flags.md lacks: | `%s` | %s |", f.name, f.reason)
		}
		delete(reasons, f.name)
	}
	if len(reasons) > 0 {
		t.Errorf("docs/flags.md has flags that are supported or unknown: %v", reasons)
	}
}
