package serve_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/cli/root"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestRemovedLockFile(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	data, endpoint := " --data-dir="+dir+"/d", "unix://"+dir+"/s"
	server := clitest.StartProcess(t, dir, nil, "--data-dir=d", "--listen-client-urls="+endpoint)
	server.Says(clitest.Ready)
	clitest.Prints(t, clitest.ExitOK, "snapshot save "+dir+"/b.db --endpoints="+endpoint)
	server.Signal(syscall.SIGSTOP) // or it would notice the removal, and exit
	if err := os.Remove(filepath.Join(dir, "d", "keelson.db.lock")); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"repair --bump-revision=5", "snapshot restore " + dir + "/b.db --force", "snapshot save " + dir + "/c.db", "check"} {
		clitest.Prints(t, clitest.ExitFailed, line+data, "in use by another process")
	}
	server.Signal(syscall.SIGKILL)
	server.Ends()
	clitest.Prints(t, clitest.ExitOK, "repair --bump-revision=5"+data, "repaired")
}

func TestIntegersAreDecimal(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if !strings.Contains(f.Value.Type(), "int") {
				return
			}
			if err := f.Value.Set("010"); err != nil || f.Value.String() != "10" {
				t.Errorf("%s --%s=010 is %s, %v", cmd.CommandPath(), f.Name, f.Value, err)
			}
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(root.New())
}

func TestDryRunVariableIsRefused(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]int{"true": clitest.ExitUsage, "yes": clitest.ExitUsage, "false": clitest.ExitFailed} {
		p := clitest.StartProcess(t, t.TempDir(), []string{"KEELSON_DRY_RUN=" + value}, "repair", "--data-dir=none")
		if code := p.Ends(); code != want {
			t.Errorf("%s: exit code %d, want %d", value, code, want)
		}
	}
}

// TestGrownServer adds a node with a name that is taken to a former single server, and removes it.
func TestGrownServer(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	endpoint, peerA, peerB := "unix://"+dir+"/a.sock", "unix://"+dir+"/pa", "unix://"+dir+"/pb"
	a := clitest.StartProcess(t, dir, nil, "--data-dir=a", "--listen-client-urls="+endpoint)
	a.Says(clitest.Ready)
	a.Signal(syscall.SIGTERM)
	a.Ends()
	clitest.StartProcess(t, dir, nil, "--name=n", "--data-dir=a", "--listen-client-urls="+endpoint, "--initial-cluster=n="+peerA).Says(clitest.Ready)
	added, err := clitest.Connect(t, endpoint).MemberAddAsLearner(t.Context(), []string{peerB})
	if err != nil {
		t.Fatal(err)
	}
	b := clitest.StartProcess(t, dir, nil, "--name=n", "--data-dir=b", "--listen-client-urls=unix://"+dir+"/b.sock",
		"--initial-cluster=other="+peerA+",n="+peerB, "--initial-cluster-state=existing")
	b.Says("another member has the same name")
	clitest.Settles(t, clitest.ExitFailed, "status --endpoints="+endpoint, "Several members are named n")
	clitest.Settles(t, clitest.ExitOK, fmt.Sprintf("member remove %x --endpoints=%s", added.Member.ID, endpoint))
	b.Ends()
	clitest.Prints(t, clitest.ExitOK, "check --data-dir="+dir+"/b", "but this node was removed", fmt.Sprintf("of cluster %x,", added.Header.ClusterId))
}
