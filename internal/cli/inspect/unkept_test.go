package inspect_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestUnkeptHeartbeats: the answers depend on what the history has kept, not on today's settings.
func TestUnkeptHeartbeats(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"/registry", "/tenant"} {
		w, s := withHistory(t)
		write := func() { // six revisions
			const text = `{"apiVersion":%q,"kind":%q,"metadata":{"namespace":"shop","name":%q},"spec":{"a":%q}}`
			s.Set(prefix+"/configmaps/shop/app", fmt.Sprintf(text, "v1", "ConfigMap", "app", ""))
			s.Set(prefix+"/leases/shop/leader", fmt.Sprintf(text, "coordination.k8s.io/v1", "Lease", "leader", "a"))
			s.Set(prefix+"/events/shop/oom", fmt.Sprintf(text, "v1", "Event", "oom", ""))
			s.Remove(prefix + "/events/shop/oom")
			s.Set(prefix+"/leases/shop/leader", fmt.Sprintf(text, "coordination.k8s.io/v1", "Lease", "leader", "b"))
			s.CompactAll()
		}
		write()
		w.Stop(syscall.SIGTERM)
		w.Restart(t, "--history-retention=1h", "--history-events")
		write()
		from := " -n shop --etcd-prefix=" + prefix + " --from=" + w.Endpoint
		for _, from := range []string{from, from + " --from=" + s.Save(t.TempDir(), 13, 1)} {
			for _, what := range []string{"events", "event/oom", "events -A", "event/oom -A"} {
				prints(t, clitest.ExitFailed, "get --revision=4 "+what+from, "are not kept", "~not found", "~no objects")
			}
			// On a quiet store, --at selects the last kept write, which can precede all heartbeats.
			prints(t, clitest.ExitFailed, "get lease/leader --revision=2"+from, "are not kept", "~not found")
			prints(t, clitest.ExitOK, "log events"+from, "oom", "are not kept")
			prints(t, clitest.ExitOK, "log leases --summary"+from, "are not kept")
			prints(t, clitest.ExitFailed, "log event/other"+from, "are not kept")
			prints(t, clitest.ExitOK, "log"+from, "~are not kept")
			prints(t, clitest.ExitUsage, "diff leases --summary --revision=4"+from, "are not kept", "~created")
			prints(t, clitest.ExitOK, "ls --revision=4"+from, "app", "are not kept")
			prints(t, clitest.ExitOK, "diff --revision=4"+from, "~are not kept")
		}
		prints(t, clitest.ExitOK, "get events --revision=10"+from, "oom", "~are not kept")
		prints(t, clitest.ExitOK, "top --writes --etcd-prefix="+prefix+" --from="+w.Endpoint, "events")
	}
}

// TestThinnedStatus: a full history keeps frequent rollouts, and knows everything but the status between them.
func TestThinnedStatus(t *testing.T) {
	t.Parallel()
	const key, versions, perRollout = "/registry/deployments/shop/web", 120, 10
	w, s := withHistory(t, "--history-max-bytes=100000")
	var backup string
	for i := range versions { // at revision i+2
		noise := make([]byte, 1<<10)
		_, _ = rand.Read(noise) // never fails
		s.Object(key, "apps/v1", "Deployment", "", fmt.Sprintf(`,"spec":{"image":"v%d."},"status":{"step":"s%d.","a":"%x"}`, i/perRollout, i, noise))
		if i == 15 {
			backup = s.Save(t.TempDir(), i+2, 1)
		}
	}
	s.CompactAll()
	get := func(i int) string {
		return fmt.Sprintf("get deploy/web -n shop --revision=%d --from=%s", i+2, w.Endpoint)
	}
	for i := 0; i < versions; i += perRollout {
		prints(t, clitest.ExitOK, get(i), fmt.Sprintf("v%d.", i/perRollout))
	}
	prints(t, clitest.ExitFailed, get(15), "thinned out")
	prints(t, clitest.ExitOK, get(5)+" --from="+backup, "s5.")
	prints(t, clitest.ExitOK, get(15)+" --from="+backup, "s15.")
	prints(t, clitest.ExitFailed, get(16)+" --from="+backup, "thinned out")
	for _, by := range []string{"", " --by=helm"} {
		prints(t, clitest.ExitUsage, strings.Replace(get(15), "get", "undo", 1)+by, "deployment.apps/web", "!Cannot be taken back")
	}

	r, err := past.OpenServer(t.Context(), clitest.Connect(t, w.Endpoint), remote.ReadOptions{})
	testaid.Must(t, err)
	sel := past.Selection{Ranges: []past.Range{past.Key(key)}, IgnoreStatus: true}
	for i := range versions {
		var got string
		testaid.Must(t, r.Live(t.Context(), sel, int64(i+2), func(v *past.Version) error {
			got = string(v.Value)
			return nil
		}))
		if !strings.Contains(got, fmt.Sprintf(`"v%d."`, i/perRollout)) {
			t.Errorf("version %d is %.150s", i, got)
		}
	}
	testaid.Must(t, r.Versions(t.Context(), sel, (*past.Version).Missing))
}

// TestVerdictSurvivesCompaction: the history keeps only a count of the writes to a lock that was taken once.
func TestVerdictSurvivesCompaction(t *testing.T) {
	t.Parallel()
	const lock = "/registry/leases/default/lock"
	by := func(fields string) string {
		at := time.Now().Add(time.Hour).UTC().Format(time.RFC3339) // the index ignores a writer whose time is long past
		return fmt.Sprintf(`"managedFields":[{"manager":"tofu","time":%q,"fieldsV1":{%s}}],`, at, fields)
	}
	for name, unlock := range map[string]func(*clitest.Store){
		"deleted":  func(s *clitest.Store) { s.Remove(lock) },
		"released": func(s *clitest.Store) { s.Object(lock, "coordination.k8s.io/v1", "Lease", by(""), "") },
	} {
		t.Run(name, func(t *testing.T) {
			_, s := withHistory(t)
			s.Object(lock, "coordination.k8s.io/v1", "Lease", by(`"f:spec":{"f:holderIdentity":{}}`), "")
			s.Object("/registry/configmaps/default/state", "v1", "ConfigMap", by(`"f:data":{}`), "")
			unlock(s)
			for range 2 {
				prints(t, clitest.ExitUsage, "undo --revision=2 --kubeconfig=/none --from="+s.Endpoint, "tofu: a controller", "~delete ")
				s.CompactAll()
			}
		})
	}
}
