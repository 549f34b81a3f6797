package status_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
)

// TestDifferentBuckets also follows the advice.
func TestDifferentBuckets(t *testing.T) {
	t.Parallel()
	c := clitest.NewCluster(t, "a", "b")
	c.Flags = append(bucketFlags(t, s3test.Start(t, false)), "--snapshot-schedule=@daily")
	c.Start("a", "--snapshot-dir=s3://backups/one")
	c.Start("b", "--snapshot-dir=s3://backups/two")
	status := "status -o json" + c.At("a")
	clitest.Settles(t, 1, status, "backup-locations", "s3://backups/one on a; s3://backups/two on b", "same --snapshot-dir")
	c.Stop("b")
	c.Start("b", "--snapshot-dir=s3://backups/one/")
	clitest.Settles(t, clitest.ExitOK, status)
}
