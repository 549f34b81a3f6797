package root

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/keelson-io/keelson/internal/config"
)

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
