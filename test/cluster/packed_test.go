package cluster

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestNewClusterPacksItsLog: a cluster that begins with this release compresses its entries without a change of its members.
// TestRollingUpgrade shows that an upgraded one can still go back.
func TestNewClusterPacksItsLog(t *testing.T) {
	t.Parallel()
	x, try := startCluster(t, 3).nodes[0], 0
	harness.Eventually(t, "a value is compressed", func() bool {
		try++
		value := strings.Repeat(fmt.Sprintf("try %d. ", try), 1000)
		faults.Retry(t, "a put", func(ctx context.Context) error {
			if _, err := x.client.Put(ctx, "k", value); err != nil {
				return err
			}
			_, err := x.client.Get(ctx, "k") // then this node has the entry too
			return err
		})
		files, _ := filepath.Glob(x.dataFile("raft", "wal", "*.wal"))
		var log []byte
		for _, file := range files {
			content, err := os.ReadFile(file)
			testaid.Must(t, err)
			log = append(log, content...)
		}
		return bytes.Contains(log, []byte(value[:7])) && !bytes.Contains(log, []byte(value))
	})
}
