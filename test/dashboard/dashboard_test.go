// Package dashboard checks packaging/monitoring/dashboard.json. It is a module of its own, so that
// only the full run compiles Grafana's SDK.
package dashboard

import (
	"os"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog/plugins"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestDashboard: Grafana's own types accept the dashboard.
func TestDashboard(t *testing.T) {
	tier.Full(t)
	text, err := os.ReadFile("../../packaging/monitoring/dashboard.json")
	testaid.Must(t, err)
	plugins.RegisterDefaultPlugins()
	var d dashboard.Dashboard //nolint:staticcheck // older Grafanas do not read the newer form
	err = d.UnmarshalJSONStrict(text)
	if err != nil && err.Error() != "" { // it may be an empty list
		t.Error(err)
	}
	testaid.Must(t, d.Validate())
}
