package takeover

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestOldPrimaryIsBack: the first host of the URL accepts writes, but has stale data.
func TestOldPrimaryIsBack(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	old, current := pgtest.ForTest(t, "fsync=off"), pgtest.ForTest(t, "fsync=off")
	testaid.Must(t, subject{t, old.URL("kine")}.handBack(Export{Source: keys{"old"}}))
	testaid.Must(t, subject{t, current.URL("kine")}.handBack(Export{Source: keys{"new"}}))
	both := subject{t, old.URL("kine", "host="+old.Dir()+","+current.Dir(), "port="+old.Port()+","+current.Port())}
	watch := both.with(func(e Endpoint) error {
		_, err := e.unfenced(t.Context())
		return err
	})
	for _, err := range []error{both.start(), both.handBack(Export{}), watch} {
		if err == nil || !strings.Contains(err.Error(), "except the real primary") {
			t.Errorf("got %v, want a refusal", err)
		}
	}
	testaid.Must(t, old.Stop())
	both.keelsonHas("new")
}
