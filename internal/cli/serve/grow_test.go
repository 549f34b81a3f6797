package serve_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/jointoken"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestGrow has the files that keelson join --new leaves. The empty node starts first, and the third never comes.
func TestGrow(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t)
	at := func(name string) string { return filepath.Join(dir, name) }
	testaid.Must(t, os.WriteFile(at("token"), []byte(jointoken.New()), 0o600))
	configure := func(name, more string) {
		text := fmt.Sprintf("name: %s\ndata-dir: %s\nlisten-client-urls: unix://%[2]s.sock\n%s", name, at(name), more)
		testaid.Must(t, os.WriteFile(at(name+".yaml"), []byte(text), 0o600))
	}
	start := func(name string) *clitest.Process {
		return clitest.StartProcess(t, dir, nil, "--config-file="+at(name+".yaml"))
	}
	enlist := func(name string, more ...[2]string) {
		testaid.Must(t, generated.Set(at(name+".yaml"), append(more, [][2]string{
			{"token-file", at("token")}, {"cluster-size", "3"}, {"listen-peer-urls", "unixs://" + at(name+".peer")},
			{"join", fmt.Sprintf("unixs://%s,unixs://%s,unixs://%s", at("a.peer"), at("b.peer"), at("c.peer"))},
		}...)))
	}
	configure("a", "max-txn-ops: 321\nmax-request-bytes: 2097152\ncontinuous-backup: "+at("backup"))
	first := start("a")
	first.Says(clitest.Ready)
	_, err := clitest.Connect(t, "unix://"+at("a.sock")).Put(t.Context(), "kept", "v")
	testaid.Must(t, err)

	configure("b", "max-request-bytes: 3145728")
	enlist("b", [2]string{generated.InheritKey, ""})
	second := start("b")
	second.Says("cannot join the cluster yet")

	first.Signal(syscall.SIGTERM)
	first.Ends()
	enlist("a")
	testaid.Must(t, memberfile.MakeFirst(at("a")))
	start("a").Says(clitest.Ready)
	second.Says("starting again with them")
	second.Says(clitest.Ready)
	if got, err := clitest.Connect(t, "unix://"+at("b.sock")).Get(t.Context(), "kept"); err != nil || got.Count != 1 {
		t.Errorf("on the new node: %v, %v", got, err)
	}
	has := func(settings ...string) {
		t.Helper()
		out, stderr, _ := clitest.Run(t, nil, "--print-config", "--config-file="+at("b.yaml"))
		for _, setting := range settings {
			if !strings.Contains(out, setting+"\n") {
				t.Errorf("the new node lacks %s:\n%s%s", setting, out, stderr)
			}
		}
	}
	has("max-txn-ops: 321", "continuous-backup: "+at("backup"), "max-request-bytes: 3145728")
	second.Signal(syscall.SIGTERM)
	second.Ends()
	testaid.Must(t, os.RemoveAll(at("b")))
	has("max-txn-ops: 321", "continuous-backup: "+at("backup"))
	configure("b", "max-txn-ops: 400")
	has("max-txn-ops: 400")
}
