package upstream

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestCommon runs etcd's client-level tests.
func TestCommon(t *testing.T) {
	tier.Scheduled(t, "upstream")
	suite{
		pkg: "common",
		leftOut: []exception{
			{"it checks etcdctl's headers in Go's raw debug output, which keelson formats as log entries", []string{`TestAuthority`}},
		},
	}.run(t)
}
