package kubemeta

import (
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/kube/model"
)

// TestTurnover: the index is stored, so it has its own list. It must not hide an object that no controller recreates.
func TestTurnover(t *testing.T) {
	for _, row := range turnover {
		group, _, _ := strings.Cut(row[1], "/")
		if !slices.Contains(model.Builtin(row[0]).RecreatedBy, group+"/"+row[2]) {
			t.Errorf("the table of kinds lacks %v", row)
		}
	}
}
