package status

import (
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/pkg/config"
)

// A member's ID in another notation must not pass for a member that is already gone.
func TestOtherNotationsOfID(t *testing.T) {
	r := &health.Report{Nodes: []health.Node{{ID: "ab35ffe7f9c059b4", Name: "c"}}}
	for word, refused := range map[string]bool{
		"12337048126044002740":          true,
		"memberID:12337048126044002740": true,
		"0xAB35FFE7F9C059B4":            true,
		"ab35ffe7f9c059b4,":             true,
		"12337048126044002741":          false,
		"ab35ffe7f9c059b5":              false,
	} {
		n, err := (&removal{name: word}).find(r)
		if n != nil || errors.Is(err, config.ErrUsage) != refused {
			t.Errorf("%s: found %v, %v", word, n, err)
		}
	}
}
