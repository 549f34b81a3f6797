package inspect_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql/mytest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/pgtest"
)

// undeleteInUse: what exists is printed only if no server uses the database, as from a
// backup. While one does, undelete prints what is gone.
func undeleteInUse(t *testing.T, environ []string) {
	t.Helper()
	undeletes := func(when, want, not string, args ...string) {
		t.Helper()
		out, errs, _ := clitest.Run(t, environ, append([]string{"undelete"}, args...)...)
		if !strings.Contains(out+errs, want) || not != "" && strings.Contains(out, not) {
			t.Errorf("undelete %s, %s: want %q and not %q:\n%s%s", args, when, want, not, out, errs)
		}
	}
	dir := clitest.ShortDir(t)
	url := "unix://" + dir + "/k.sock"
	server := clitest.StartProcess(t, dir, []string{"KEELSON_DATASTORE=" + strings.TrimPrefix(environ[0], "KEELSON_FROM=")}, "--data-dir="+dir, "--listen-client-urls="+url)
	server.Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, url)}
	s.Object("/registry/configmaps/shop/c", "v1", "ConfigMap", "", `,"data":{"k":"deleted"}`)
	s.Remove("/registry/configmaps/shop/c")
	undeletes("in use", "k: deleted", "k: new", "cm", "-n", "shop")
	undeletes("in use", "was not deleted; for a past version use --revision", "k: new", "cm/a", "-n", "shop")
	server.Signal(syscall.SIGTERM)
	server.Ends()
	undeletes("not in use", "k: new", "k: deleted", "cm", "-n", "shop")
}

// TestObjectsInDatabases: the commands print the same for a database as for its server,
// with and without backups.
func TestObjectsInDatabases(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const a, b = "/registry/configmaps/shop/a", "/registry/configmaps/shop/b"
	s.Object(b, "v1", "ConfigMap", managed("ci", "01"), `,"data":{"k":"gone"}`) // 2
	s.Object(a, "v1", "ConfigMap", managed("ci", "01"), `,"data":{"k":"old"}`)
	s.Save(dir, 3, 6)
	s.Remove(b) // 4
	_, err := s.Compact(t.Context(), 4)
	testaid.Must(t, err)
	s.Object(a, "v1", "ConfigMap", managed("ci", "02"), `,"data":{"k":"new"}`) // 5
	for name, start := range map[string]func(*testing.T) string{
		"PostgreSQL": func(t *testing.T) string { return pgtest.ForTest(t).URL("postgres") },
		"MariaDB":    func(t *testing.T) string { return mytest.ForTest(t).URL("keelson") },
	} {
		t.Run(name, func(t *testing.T) {
			url := start(t)
			environ := []string{"KEELSON_FROM=" + url}
			if out, errs, code := clitest.Run(t, []string{"KEELSON_TO=" + url}, "import", "--from="+s.Endpoint); code != clitest.ExitOK {
				t.Fatalf("import: %s%s", out, errs)
			}
			for _, tt := range []struct {
				args []string
				want string
			}{
				{[]string{"get", "cm/a", "-n", "shop"}, "k: new"},
				{[]string{"ls", "-n", "shop", "-o", "name"}, "configmap/a\n"},
				{[]string{"log", "-n", "shop"}, `data.k: "old" → "new"`},
				{[]string{"diff", "-n", "shop"}, "+  k: new"},
				{[]string{"undelete", "cm/a", "-n", "shop", "--revision=4"}, "k: old"},
				{[]string{"top"}, "configmaps   shop        1"},
				{[]string{"top", "--writes"}, "ci    configmaps"},
				{[]string{"check", "--objects"}, "1 objects, revision 5: all is well"},
				{[]string{"undelete", "cm/b", "-n", "shop", "--from=" + url, "--from=" + dir}, "k: gone"},
			} {
				out, errs, _ := clitest.Run(t, environ, tt.args...) // diff ends with exit code 1
				if !strings.Contains(out, tt.want) {
					t.Errorf("keelson %s: no %q:\n%s%s", fmt.Sprint(tt.args[:2]), tt.want, out, errs)
				}
			}
			undeleteInUse(t, environ)
		})
	}
}
