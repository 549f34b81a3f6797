package inspect_test

import (
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestGetAt(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T10:00:00Z",`, "")
	s.Object("/registry/configmaps/shop/b", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T11:00:00Z",`, "")
	for _, name := range []string{"get", "ls"} {
		clitest.Finds(t, s.Endpoint, "configmap/a\nkeelson: using revision 2, the newest one known to be from 2020-01-02T10:15:00Z or earlier\n",
			name, "cm", "-n", "shop", "-o", "name", "--at=2020-01-02 10:15Z")
	}
}

func TestAtUsesTheTimesOfChanges(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, hour := range []string{"10", "11", "12", "11"} { // the last write puts an old version back
		s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T10:00:00Z","managedFields":[{"manager":"ci",`+
			`"operation":"Update","time":"2020-01-02T`+hour+`:00:00Z","fieldsV1":{"f:data":{"f:v":{}}}}],`, `,"data":{"v":"`+hour+`"}`)
	}
	for at, revision := range map[string]string{"10:30": "2", "11:30": "3", "12:30": "4"} {
		clitest.Prints(t, clitest.ExitOK, "get cm/a -n shop --at=2020-01-02T"+at+":00Z --from="+s.Endpoint, "using revision "+revision+",")
	}
}

func TestAtIgnoresTheClocksOfLeaseHolders(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	renew := func(name, hour, holderHour string) {
		s.Object("/registry/leases/shop/"+name, "coordination.k8s.io/v1", "Lease",
			`"managedFields":[{"manager":"kubelet","operation":"Update","time":"2020-01-02T`+hour+`:00:00Z"}],`,
			`,"spec":{"renewTime":"2020-01-02T`+holderHour+`:00:00.000000Z"}`)
	}
	renew("fast", "10", "20")
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T11:00:00Z",`, "") // 3
	s.Remove("/registry/configmaps/shop/a")
	renew("slow", "12", "01")
	clitest.Prints(t, clitest.ExitOK, "get cm/a -n shop --at=2020-01-02T11:30:00Z --from="+s.Endpoint, "using revision 3,")
}

func TestAtWarnsOfAWrongClock(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	for _, hour := range []string{"10", "20", "11", "13"} {
		s.Object("/registry/configmaps/shop/c"+hour, "v1", "ConfigMap", `"creationTimestamp":"2020-01-02T`+hour+`:00:00Z",`, "")
	}
	clitest.Prints(t, clitest.ExitOK, "ls -n shop --at=2020-01-02T12:00:00Z --from="+s.Endpoint,
		"using revision 2,", "revision 3 is dated 2020-01-02T20:00:00Z, but the later revision 4 ")
}

func TestAtWarnsOfAGap(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	create := func(hour string) {
		s.Object("/registry/configmaps/shop/c"+hour, "v1", "ConfigMap", `"creationTimestamp":"2026-01-02T`+hour+`:00:00Z",`, "")
	}
	create("05")
	s.Save(dir, 2, 6)
	for _, hour := range []string{"07", "09", "11", "13", "15"} {
		create(hour)
	}
	_, err := s.Compact(t.Context(), 5)
	testaid.Must(t, err)
	for at, want := range map[string]bool{"05:30": false, "06:30": true, "10:00": true, "14:00": false} {
		code, _, stderr := clitest.Exec(t, t.TempDir(), "diff", "-n", "shop", "--summary", "--at=2026-01-02T"+at+":00Z", "--from="+dir, "--from="+s.Endpoint)
		if code != 1 || strings.Contains(stderr, "the history has a gap after revision 2,") != want {
			t.Errorf("--at=%s: exit code %d, want a warning: %t\n%s", at, code, want, stderr)
		}
	}
}
