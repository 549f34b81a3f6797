package cluster

import (
	"fmt"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestSharedHeartbeats: servers on one database count each Event once. Those of another prefix
// cause no gap, even on a server of the previous release.
func TestSharedHeartbeats(t *testing.T) {
	t.Parallel()
	current := harness.KeelsonBinary(t)
	for prefix, third := range map[string]string{"/registry": current, "/tenant": harness.PreviousBinary(t)} {
		url := datastores["PostgreSQL"](t)
		var servers []*harness.Server
		for i, program := range []string{current, current, third} {
			servers = append(servers, harness.StartProgram(t, harness.Keelson, program, fmt.Sprint("--name=n", i), "--datastore", url, "--history-retention=1h"))
		}
		c := faults.NewClient(t, servers[0].Endpoint)
		first := putValue(t, c, "/key", "first")
		for range 7 {
			for i := range 11 {
				putValue(t, c, fmt.Sprint(prefix, "/events/shop/", i), "k8s\x00\n\x0b\n\x02v1\x12\x05Event")
			}
			_, err := c.Delete(t.Context(), prefix, clientv3.WithPrefix())
			testaid.Must(t, err)
			_, err = c.Compact(t.Context(), putValue(t, c, "/key", "later"))
			testaid.Must(t, err)
			for _, s := range servers { // each answers once it has finished the compaction
				says(t, 0, fmt.Sprintf("get /key --revision=%d --from=%s", first, s.Endpoint), "first")
			}
		}
		if third == current {
			says(t, 0, "top --writes --from="+servers[0].Endpoint, " 154 ")
		}
	}
}
