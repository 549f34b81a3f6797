package embed

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestFailingJobs follows the runbook of KeelsonBackgroundJobFails: the log names the missing
// right, and granting it is enough.
func TestFailingJobs(t *testing.T) {
	t.Parallel()
	s := postgresStore(t)
	server, _ := start(t, s.cfg)
	testaid.Must(t, server.Close())
	s.exec(t, s.modest...)
	s.exec(t, "REVOKE UPDATE ON keelson.lessor FROM modest", "REVOKE DELETE ON keelson.log FROM modest")
	server, hook := start(t, Config{Datastore: s.modestURL})
	server.backend.jobs.SetGrace(0)
	c, ctx := clientOf(t, server), t.Context()
	await := func(path string, code int, text string) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
			w := httptest.NewRecorder()
			server.api.MetricsHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			if w.Code == code && strings.Contains(w.Body.String(), text) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s: %d %.300s, want %d and %q", path, w.Code, w.Body, code, text)
			}
		}
	}
	lease, err := c.Grant(ctx, 1)
	testaid.Must(t, err)
	testaid.Must(t, errorOf(c.Put(ctx, "lock", "")))
	put, err := c.Put(ctx, "lock", "", clientv3.WithLease(lease.ID))
	testaid.Must(t, err)
	testaid.Must(t, errorOf(c.Compact(ctx, put.Header.Revision)))
	for _, job := range []string{"lease_claim", "compaction"} {
		await("/health", http.StatusServiceUnavailable, job)
		await("/metrics", http.StatusOK, `keelson_background_failing{task="`+job+`"} 1`)
		if !slices.ContainsFunc(hook.AllEntries(), func(e *logrus.Entry) bool {
			return fmt.Sprint(e.Data["task"]) == job && strings.Contains(fmt.Sprint(e.Data["error"]), "permission denied")
		}) {
			t.Errorf("the log does not say why %s fails", job)
		}
	}
	await("/readyz", http.StatusServiceUnavailable, "[-]background_jobs failed: lease_claim")
	for _, path := range []string{"/livez", "/health?serializable=true", "/health?exclude=background_jobs", "/readyz?exclude=background_jobs"} {
		await(path, http.StatusOK, "")
	}

	s.exec(t, "GRANT UPDATE ON keelson.lessor TO modest")
	await("/readyz", http.StatusOK, "")
	s.exec(t, "GRANT DELETE ON keelson.log TO modest")
	await("/health", http.StatusOK, "")
	await("/metrics", http.StatusOK, "etcd_debugging_server_lease_expired_total 1")
}

// TestFailedWriteInReport: the health report shows the first failed write, and the next success.
func TestFailedWriteInReport(t *testing.T) {
	t.Parallel()
	s := postgresStore(t)
	server, _ := start(t, s.cfg)
	testaid.Must(t, server.Close())
	s.exec(t, s.modest...)
	server, _ = start(t, Config{Datastore: s.modestURL})
	server.backend.jobs.SetGrace(time.Hour)
	c, ctx := clientOf(t, server), t.Context()
	// await writes until the report has the wanted problem.
	await := func(want bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
			_, _ = c.Put(ctx, "k", "")
			r, err := health.Ask(ctx, c.ActiveConnection(), false)
			testaid.Must(t, err)
			r.Judge()
			if want == slices.ContainsFunc(r.Problems, func(p health.Problem) bool { return p.Code == "write" && strings.Contains(p.Text, "permission denied") }) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("problems: %+v", r.Problems)
			}
		}
	}
	s.exec(t, "REVOKE INSERT ON keelson.log FROM modest")
	await(true)
	s.exec(t, "GRANT INSERT ON keelson.log TO modest")
	await(false)
}
