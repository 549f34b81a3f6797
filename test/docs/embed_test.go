package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestEmbedProgram runs the example program of pkg/embed as often as its documentation
// gives an output.
func TestEmbedProgram(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	root, err := harness.Root()
	testaid.Must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "pkg", "embed", "doc.go"))
	testaid.Must(t, err)
	_, program, found := strings.Cut(string(page), "//\tpackage main\n")
	program, _, ended := strings.Cut(program, "\n// ") // the text after the program
	if !found || !ended {
		t.Fatal("doc.go has no program")
	}
	program = strings.ReplaceAll("\n"+program, "\n//", "\n")
	greeter := compile(t, "package main\n"+program)
	dir := t.TempDir()
	for _, want := range []string{"hello at revision 2\n", "hello at revision 3\n"} {
		run := exec.Command(greeter)
		run.Dir = dir
		var log strings.Builder
		run.Stderr = &log
		if out, err := run.Output(); err != nil || string(out) != want {
			t.Errorf("the program prints %q, %v, want %q\n%s", out, err, want, log.String())
		}
	}
}

// TestEmbedNames compiles a program that uses each kind of promised name. It cannot import keelson's internal packages.
func TestEmbedNames(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	compile(t, `package mine

import (
	"context"
	"errors"

	"github.com/keelson-io/keelson/pkg/embed"
)

func serve(ctx context.Context) ([]string, bool, error) {
	config := embed.DefaultConfig()
	config.TLS = embed.TLS{CertFile: "server.crt", KeyFile: "server.key"}
	config.Cluster = embed.ClusterConfig{InitialClusterState: embed.ClusterStateExisting, PeerTLS: config.TLS}
	config.Backup = embed.BackupConfig{Schedule: "@daily"}
	config.Tracing = embed.TracingConfig{Enable: true}
	config.Kine = &embed.KineConfig{Database: embed.KineDatabase{MaxConnections: 4}}
	server, err := embed.Start(ctx, config)
	if errors.Is(err, embed.ErrConfig) {
		return nil, false, err
	}
	select {
	case <-server.Ready():
	case <-server.Done():
	}
	return server.Endpoints(), server.LeaderElect(), errors.Join(server.Err(), server.Close(), server.Wait())
}
`)
}

// compile builds a package of one file in a module that requires the checkout, and returns the path of the result.
func compile(t *testing.T, source string) string {
	t.Helper()
	root, err := harness.Root()
	testaid.Must(t, err)
	dir := t.TempDir()
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "mine.go"), []byte(source), 0o600))
	// keelson's own requirements stand in for go mod tidy, which would download the dependencies of all tests.
	const script = `cp "$0/go.mod" "$0/go.sum" .
		go mod edit -module=example.com/mine -require=github.com/keelson-io/keelson@v0.0.0 -replace=github.com/keelson-io/keelson="$0"
		go build -o mine .`
	build := exec.Command("sh", "-ec", script, root)
	build.Dir, build.Env = dir, append(os.Environ(), "GOWORK=off")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the example does not compile: %v\n%s", err, out)
	}
	return filepath.Join(dir, "mine")
}
