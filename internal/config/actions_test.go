package config

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestAutomaticPage loads the example of docs/automatic.md, and then mistypes it.
func TestAutomaticPage(t *testing.T) {
	page, err := os.ReadFile(testaid.Path("docs/automatic.md"))
	testaid.Must(t, err)
	example := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(string(page))[1]
	c, err := parse([]string{"--config-file", writeFile(t, example)}, nil)
	testaid.Must(t, err)
	if got := c.Server.DisableActions; !slices.Equal(got, []string{"deleted_node", "slow_leader"}) {
		t.Errorf("the example turns off %q", got)
	}
	_, err = parse([]string{"--config-file", writeFile(t, strings.Replace(example, "deleted_node", "deleted_nodes", 1))}, nil)
	if err == nil || !strings.Contains(err.Error(), `"deleted_nodes"`) {
		t.Errorf("a mistyped name: %v", err)
	}
}
