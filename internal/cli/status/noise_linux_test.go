package status_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// noise rewrites a key with values that do not compress, until a write fails.
func noise(t *testing.T, c *clientv3.Client, key string, count, size int) (revision int64, err error) {
	for i := range count {
		value := make([]byte, size)
		_, _ = rand.Read(value) // never fails
		resp, err := c.Put(t.Context(), strings.ReplaceAll(key, "#", fmt.Sprint(i)), string(value))
		if err != nil {
			return revision, err
		}
		revision = resp.Header.Revision
	}
	return revision, nil
}

const application = "/registry/argoproj.io/applications/argocd/app"

// TestCompactEarly follows the advice for a quota that old versions fill, and then current keys.
func TestCompactEarly(t *testing.T) {
	t.Parallel()
	const quota = "--quota-backend-bytes=4MiB"
	w := clitest.NewServer(t, quota)
	c := clitest.Connect(t, w.Endpoint)
	if _, err := noise(t, c, application, 100, 100<<10); !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Fatalf("as in etcd, old versions should fill the quota: %v", err)
	}
	clitest.Settles(t, clitest.ExitFailed, w.Status, "/registry/argoproj.io/applications/", "--compact-early", "~etcdctl")
	w.Restart(t, quota, "--compact-early")
	clitest.Settles(t, clitest.ExitOK, w.Status)
	testaid.Must(t, clitest.ErrOf(noise(t, c, application, 200, 100<<10)))
	testaid.Eventually(t, "the log to be within the quota", func() bool {
		s, err := c.Status(t.Context(), w.Endpoint)
		return clitest.ErrOf(c.Put(t.Context(), "lease", "")) == nil && err == nil && s.DbSizeInUse < 4<<20
	})

	if _, err := noise(t, c, "/registry/wgpolicyk8s.io/policyreports/shop/#", 100, 100<<10); !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Fatalf("current keys should fill the quota: %v", err)
	}
	clitest.Settles(t, clitest.ExitFailed, w.Status, "goes to /registry/wgpolicyk8s.io/policyreports/", "kubectl delete", "~etcdctl")
	_, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: pb.AlarmType_NOSPACE})
	testaid.Must(t, errors.Join(err, clitest.ErrOf(c.Delete(t.Context(), "/registry/wgpolicyk8s.io/", clientv3.WithPrefix()))))
	testaid.Eventually(t, "only the client's alarm to stay", func() bool {
		resp, err := c.AlarmList(t.Context())
		return err == nil && len(resp.Alarms) == 1 && resp.Alarms[0].MemberID == 7
	})
	clitest.Settles(t, clitest.ExitFailed, w.Status, "status --acknowledge", "~kubectl delete")
	clitest.Settles(t, clitest.ExitOK, w.Status+" --acknowledge")
}

// TestWarnings: the text, the JSON, the web UI and the metrics have the same warnings.
func TestWarnings(t *testing.T) {
	t.Parallel()
	w := clitest.NewServer(t, "--snapshot-schedule=@every 1s", "--snapshot-dir=beside", "--history-retention=1h", "--history-max-bytes=100000")
	c := clitest.Connect(t, w.Endpoint)
	for range 2 {
		revision, err := noise(t, c, "key#", 20, 10<<10)
		testaid.Must(t, errors.Join(err, clitest.ErrOf(c.Compact(t.Context(), revision, clientv3.WithCompactPhysical()))))
	}
	page := clitest.Visit(t, w.Endpoint)
	metrics := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(w.Endpoint, "unix://"))
	}}}
	for code, text := range map[string]string{"unprotected": "on one disk", "history-short": "--history-max-bytes"} {
		clitest.Settles(t, clitest.ExitOK, w.Status, text, "~"+clitest.AllWell)
		clitest.Settles(t, clitest.ExitOK, w.Status+" -o json", `"`+code+`"`)
		page.Shows(text, true)
		testaid.Eventually(t, "the metric of "+code, func() bool {
			time.Sleep(200 * time.Millisecond) // a scrape is expensive
			resp, err := metrics.Get("http://server/metrics")
			testaid.Must(t, err)
			body, err := io.ReadAll(resp.Body)
			testaid.Must(t, errors.Join(err, resp.Body.Close()))
			return strings.Contains(string(body), `keelson_findings{code="`+code+`",level="warning"} 1`)
		})
	}
	w.Restart(t, "--continuous-backup="+clitest.SmallDisk(t, "64m"), "--history-retention=0", "--snapshot-schedule=none")
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.AllWell)
}

// TestHeadroom: snapshots and the history leave the kubelet its share, and new snapshots are still made.
func TestHeadroom(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	disk := clitest.SmallDisk(t, "96m")
	flags := []string{"--data-dir=" + disk + "/data", "--history-retention=1h", "--compact-early"}
	w := clitest.NewServer(t, flags...)
	c := clitest.Connect(t, w.Endpoint)
	leavesRoom := func() {
		t.Helper()
		if total, free, err := durable.Space(disk); err != nil || free < total/10 {
			t.Fatalf("%d of %d bytes are free: %v", free, total, err)
		}
	}
	testaid.Must(t, clitest.ErrOf(noise(t, c, "live#", 20, 200<<10)))
	testaid.Must(t, clitest.ErrOf(c.Delete(t.Context(), "live0")))
	for range 50 {
		revision, err := noise(t, c, application, 10, 200<<10)
		testaid.Must(t, errors.Join(err, clitest.ErrOf(c.Compact(t.Context(), revision, clientv3.WithCompactPhysical()))))
	}
	leavesRoom()
	clitest.Prints(t, clitest.ExitOK, "log --raw live0 --from="+w.Endpoint, "created", "deleted")

	// One at a time: the margin of so small a disk does not hold the temporary files of both.
	w.Restart(t, append(flags, "--history-retention=0", "--snapshot-dir="+disk+"/snapshots", "--snapshot-schedule=@every 1s", "--snapshot-retention=100")...)
	w.AwaitLog("removed early")
	revision, err := noise(t, c, "last", 1, 1)
	testaid.Must(t, err)
	w.AwaitLog(fmt.Sprintf(`"revision":%d,`, revision))
	w.Stop(syscall.SIGTERM)
	leavesRoom()
}
