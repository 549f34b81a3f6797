package status_test

import (
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
)

// TestDifferentBuckets also follows the advice.
func TestDifferentBuckets(t *testing.T) {
	t.Parallel()
	dir, flags := testaid.ShortDir(t), bucketFlags(t, s3test.Start(t, false))
	sockets := "unix://" + dir + "/"
	start := func(name, prefix string) *clitest.Process {
		return clitest.StartProcess(t, dir, nil, append([]string{
			"--name=" + name, "--listen-client-urls=" + sockets + name, "--initial-cluster=a=" + sockets + "pa,b=" + sockets + "pb",
			"--snapshot-schedule=@daily", "--snapshot-dir=s3://backups/" + prefix,
		}, flags...)...)
	}
	start("a", "one")
	b, status := start("b", "two"), "status -o json --endpoints="+sockets+"a"
	clitest.Settles(t, 1, status, "backup-locations", "s3://backups/one on a; s3://backups/two on b", "same --snapshot-dir")
	b.Signal(syscall.SIGTERM)
	b.Ends()
	start("b", "one/")
	clitest.Settles(t, clitest.ExitOK, status)
}
