package upstream

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestCommon runs all of etcd's client-level tests.
func TestCommon(t *testing.T) {
	tier.Scheduled(t, "upstream")
	suite{
		pkg: "common",
		different: []exception{
			{"the first request that a node logs is another node's, since nodes speak gRPC here", []string{`TestAuthority/Size:_3,.*`}},
		},
	}.run(t)
}
