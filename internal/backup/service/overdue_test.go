package service_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/s3test"
	"github.com/keelson-io/keelson/pkg/embed"
)

// withBucket returns the settings of a server without a volume, and a switch that makes its bucket refuse all requests.
func withBucket(t *testing.T, maxLag time.Duration) (_ embed.Config, away *atomic.Bool) {
	storage, away, env := s3test.Start(t, false), new(atomic.Bool), filepath.Join(t.TempDir(), "s3.env")
	storage.SetFault(func(w http.ResponseWriter, _ *http.Request) bool {
		refuses := away.Load()
		if refuses {
			s3test.Refuse(w, "AccessDenied")
		}
		return refuses
	})
	keys := fmt.Appendf(nil, "AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=%s\n", s3test.AccessKey, s3test.SecretKey)
	testaid.Must(t, os.WriteFile(env, keys, 0o600))
	return onMachine(t, embed.BackupConfig{
		Continuous: objstore.S3Scheme + s3test.Bucket + "/site", S3Endpoint: storage.URL, S3EnvFile: env,
		ContinuousInterval: 20 * time.Millisecond, ContinuousMaxLag: maxLag,
	}), away
}

func awaitMetric(t *testing.T, s *embed.Server, line string) {
	t.Helper()
	testaid.Eventually(t, line, func() bool { return strings.Contains(metricsOf(t, s), "\nkeelson_continuous_backup_"+line+"\n") })
}

func isOverdue(t *testing.T, c *clientv3.Client) bool {
	r, err := health.Ask(t.Context(), c.ActiveConnection(), false)
	testaid.Must(t, err)
	r.Judge()
	return slices.ContainsFunc(r.Problems, health.CodeBackupOverdue.Names)
}

func TestOverdueBackupRefusesWrites(t *testing.T) {
	t.Parallel()
	cfg, away := withBucket(t, time.Second)
	s, _ := start(t, cfg)
	c := clientOf(t, s)
	awaitMetric(t, s, "restorable 1")
	awaitMetric(t, s, "overdue 0")
	events := c.Watch(t.Context(), "late", clientv3.WithRev(1))

	away.Store(true)
	testaid.Eventually(t, "a write is refused", func() bool {
		_, err := c.Put(t.Context(), "early", "")
		return err != nil
	})
	if _, err := c.Put(t.Context(), "late", "refused"); err == nil || !isOverdue(t, c) {
		t.Errorf("the write: %v; the status reports it: %t", err, isOverdue(t, c))
	}
	resp, err := c.Txn(t.Context()).Then(clientv3.OpGet("late")).Commit()
	if err != nil || resp.Responses[0].GetResponseRange().Count != 0 {
		t.Errorf("a read: %v, %v", resp, err)
	}

	away.Store(false)
	testaid.Eventually(t, "writes resume", func() bool {
		_, err := c.Put(t.Context(), "late", "accepted")
		return err == nil
	})
	if got := <-events; len(got.Events) != 1 || string(got.Events[0].Kv.Value) != "accepted" {
		t.Errorf("the watch: %+v", got)
	}
	testaid.Eventually(t, "the problem clears", func() bool { return !isOverdue(t, c) })
}

// The outage is shorter than the limit, and includes the stop.
func TestStopWaitsForBucket(t *testing.T) {
	t.Parallel()
	cfg, away := withBucket(t, time.Hour)
	s, logged := start(t, cfg)
	awaitMetric(t, s, "restorable 1")
	away.Store(true)
	etcdtest.PutSome(t, clientOf(t, s), "a")
	go s.Close() // start's cleanup checks the result
	testaid.Eventually(t, "the server has used up its usual attempts", func() bool {
		return slices.ContainsFunc(logged.AllEntries(), func(e *logrus.Entry) bool {
			return strings.Contains(e.Message, "the stop waits") || strings.Contains(e.Message, "lacks its newest changes")
		})
	})
	away.Store(false)
	<-s.Done()
	testaid.Must(t, os.RemoveAll(cfg.DataDir))
	expectRestored(t, cfg)
}
