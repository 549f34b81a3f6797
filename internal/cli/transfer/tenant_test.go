package transfer_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// recorder runs commands in this process, and records them with their output.
type recorder struct {
	t    *testing.T
	vars []string // pairs of a placeholder and its value
	text string
}

// newRecorder compares its record with the test's transcript at the end.
func newRecorder(t *testing.T, vars ...string) *recorder {
	s := &recorder{t: t, vars: vars}
	t.Cleanup(func() {
		for pair := range slices.Chunk(vars, 2) {
			s.text = strings.ReplaceAll(s.text, pair[1], pair[0])
		}
		testaid.Transcript(t, unixMillis.ReplaceAllString(s.text, "NOW"))
	})
	return s
}

var unixMillis = regexp.MustCompile(`\b\d{13}\b`)

func (s *recorder) run(lines ...string) {
	for _, line := range lines {
		stdout, stderr, code := clitest.Run(s.t, nil, strings.Fields(strings.NewReplacer(s.vars...).Replace(line))...)
		s.text += fmt.Sprintf("$ keelson %s\n%s%sexit %d\n\n", line, stdout, progressNotice.ReplaceAllString(stderr, ""), code)
	}
}

// progressNotice matches what a command prints only on a slow machine.
var progressNotice = regexp.MustCompile(`(?m)^keelson: (waiting for|saving:|reading:|checking:) .*\n`)

// sharedServer starts a server with authentication, and returns its URL and a client of root.
func sharedServer(t *testing.T) (endpoint string, root *clientv3.Client) {
	endpoint = clitest.NewServer(t).Endpoint
	clitest.AddUsers(t, clitest.Connect(t, endpoint))
	return endpoint, clitest.LogIn(t, endpoint, "root")
}

const rootAt = "--user=root:secret --endpoints="

// TestTenantWarnings: restore names the users who regain access, and list names the tenants that it leaves out.
func TestTenantWarnings(t *testing.T) {
	t.Parallel()
	endpoint, root := sharedServer(t)
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "shop.db")
	done := func(_ any, err error) { t.Helper(); testaid.Must(t, err) }
	r := newRecorder(t, "$ROOT", rootAt+endpoint, "$SERVER", endpoint, "$FILE", file)
	r.run("tenant create shop $ROOT", "tenant create shop --prefix=/else $ROOT", "tenant create inner --prefix=/shop/in $ROOT")
	r.run("tenant create other $ROOT", "tenant resume app $ROOT", "tenant resume shop $ROOT", "tenant delete none $ROOT")
	done(root.Put(ctx, "/shop/k", "v"))
	done(root.UserAdd(ctx, "bob", "secret"))
	done(root.UserGrantRole(ctx, "bob", "shop"))
	r.run("tenant backup shop $FILE $ROOT")
	done(root.UserRevokeRole(ctx, "bob", "shop"))
	r.run("tenant restore none $FILE $ROOT", "tenant restore shop $FILE $ROOT", "tenant restore shop --force $FILE $ROOT")
	whole, err := os.ReadFile(file)
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(file+".cut", whole[:len(whole)-sha256.Size], 0o600))
	r.run("tenant restore shop $FILE.cut $ROOT") // it has no --skip-hash-check
	r.run("tenant delete shop --dry-run -y $ROOT", "tenant delete shop --dry-run --force $ROOT", "tenant ls -o json $ROOT")
	r.run("tenant delete shop $ROOT", "tenant delete shop --force $ROOT", "tenant restore shop $FILE $ROOT")
	restored, err := root.Get(ctx, "/shop/k")
	testaid.Must(t, err)
	if revision := restored.Kvs[0].ModRevision; revision < 1e12 { // any restore raises a server by a billion
		t.Errorf("the revision is %d, want the time in milliseconds", revision)
	}
	r.run("tenant restore shop --force --bump-revision=5000000000000000 $FILE $ROOT")

	done(root.RoleGrantPermission(ctx, "shop", "/extra", "", clientv3.PermissionType(clientv3.PermRead)))
	r.run("tenant list $ROOT")
	done(root.RoleRevokePermission(ctx, "shop", "/extra", ""))
	r.run("tenant list $ROOT")

	grantRead(t, root, "all", "\x00", "\x00")
	grantRead(t, root, "before", "/a", "/shop/")
	grantRead(t, root, "key", "/shop/k", "")
	grantRead(t, root, "next", "/shop0", "\x00")
	grantRead(t, root, "viewer", "/shop/", "/shop0")
	grantRead(t, root, "wider", "/s", "/t")
	r.run("tenant delete shop --force $ROOT", "tenant create shop $ROOT", "tenant create shop --force $ROOT")
	r.run("tenant restore shop $FILE $ROOT")
}

// TestTenantRestoreOverQuota: the version that a restore replaces still counts.
func TestTenantRestoreOverQuota(t *testing.T) {
	t.Parallel()
	endpoint, root := sharedServer(t)
	as, file := " --user=root:secret --endpoints="+endpoint, filepath.Join(t.TempDir(), "shop.db")
	clitest.Prints(t, clitest.ExitOK, "tenant create shop --quota-bytes=1MiB"+as)
	_, err := root.Put(t.Context(), "/shop/k", strings.Repeat("a", 500<<10))
	testaid.Must(t, err)
	clitest.Prints(t, clitest.ExitOK, "tenant backup shop "+file+as)
	if out := clitest.Prints(t, clitest.ExitOK, "tenant restore shop --force "+file+as); testaid.Says(t, out, "of its quota") {
		t.Errorf("a restore within the quota warns:\n%s", out)
	}
	_, err = root.Put(t.Context(), "/shop/k", strings.Repeat("b", 500<<10))
	testaid.Must(t, err)
	clitest.Prints(t, clitest.ExitOK, "tenant restore shop --force "+file+as, "1 keys written", "of its quota")
}

func grantRead(t *testing.T, root *clientv3.Client, role, key, end string) {
	t.Helper()
	_, err := root.RoleAdd(t.Context(), role)
	testaid.Must(t, err)
	_, err = root.RoleGrantPermission(t.Context(), role, key, end, clientv3.PermissionType(clientv3.PermRead))
	testaid.Must(t, err)
}

// TestTenantMoveWithPassword follows the advice for a user whose password stays behind.
func TestTenantMoveWithPassword(t *testing.T) {
	t.Parallel()
	from, _ := sharedServer(t)
	to := clitest.StartPair(t).Endpoint("n0") // a cluster, whose leader may be the other node
	clitest.AddUsers(t, clitest.Connect(t, to))
	root := clitest.LogIn(t, to, "root")
	grantRead(t, root, "viewer", "/", "0")
	const move = "tenant move shop --to-user=root:secret --to=$TO $ROOT"
	newRecorder(t, "$ROOT", rootAt+from, "$FROM", from, "$TO", to).run("tenant create shop $ROOT", move, move)
	_, err := root.UserDelete(t.Context(), "shop")
	testaid.Must(t, err)
	_, err = root.UserAdd(t.Context(), "shop", "secret")
	testaid.Must(t, err)
	_, err = root.UserGrantRole(t.Context(), "shop", "shop")
	testaid.Must(t, err)
	_, err = clitest.LogIn(t, to, "shop").Put(t.Context(), "/shop/k", "v")
	testaid.Must(t, err)
}
