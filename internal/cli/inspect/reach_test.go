package inspect_test

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/inspect"
	"github.com/keelson-io/keelson/internal/cli/modify"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// advised returns the arguments of the command that an output tells the user to run.
func advised(t *testing.T, output string) string {
	t.Helper()
	m := regexp.MustCompile(`:\n  keelson (.*)\n$`).FindStringSubmatch(output)
	if m == nil {
		t.Fatalf("the output does not end with a command:\n%s", output)
	}
	return strings.Join(clitest.Words(m[1]), " ")
}

func serverWith(t *testing.T, flags ...string) *clitest.Store {
	server := clitest.NewServer(t, flags...)
	return &clitest.Store{T: t, Client: clitest.Connect(t, server.Endpoint), Endpoint: server.Endpoint}
}

func TestOwnBackups(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{
		"continuous": {"--continuous-backup"}, "snapshots": {"--snapshot-schedule=@every 1s", "--snapshot-retention=0", "--snapshot-dir"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "backup")
			s := serverWith(t, append(flags, dir)...)
			s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", `,"data":{"k":"precious"}`)
			soonPrints(t, "get cm/app -n shop --from="+dir, "precious")
			s.Remove("/registry/configmaps/shop/app")
			s.CompactAll()
			server := " -n shop --endpoints=" + s.Endpoint
			soonPrints(t, "undelete cm/app"+server, "searching its backups in "+dir, "precious")
			prints(t, clitest.ExitFailed, "undelete cm/typo"+server, "not found", "The history is off", "!run this")
			for command, want := range map[string]string{"undelete cm": "precious", "log cm/app": "deleted", "get cm/app --revision=2": "precious"} {
				prints(t, clitest.ExitOK, advised(t, prints(t, clitest.ExitFailed, command+server, "--history-retention=")), want)
			}
			prints(t, clitest.ExitOK, advised(t, prints(t, clitest.ExitOK, "undelete"+server, "no deletions")), "configmap/app -n shop")
		})
	}
}

func TestOwnBackupInBucket(t *testing.T) {
	storage := s3mem.New()
	testaid.Must(t, storage.CreateBucket("backups"))
	bucket := httptest.NewServer(gofakes3.New(storage, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	t.Cleanup(bucket.Close)
	var env []string
	for name, value := range map[string]string{"AWS_ENDPOINT_URL_S3": bucket.URL, "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"} {
		t.Setenv(name, value)
		env = append(env, name+"="+value)
	}
	dir := testaid.ShortDir(t)
	endpoint := "unix://" + dir + "/k.sock"
	clitest.StartProcess(t, dir, env, "--data-dir=data", "--listen-client-urls="+endpoint, "--continuous-backup=s3://backups/a").Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, endpoint)}
	s.Object("/registry/configmaps/default/app", "v1", "ConfigMap", "", `,"data":{"k":"precious"}`)
	clitest.Settles(t, clitest.ExitOK, "status --endpoints="+endpoint, "to any moment")
	soonPrints(t, "get cm/app --from=s3://backups/a", "precious")
	s.Remove("/registry/configmaps/default/app")
	s.CompactAll()
	prints(t, clitest.ExitOK, advised(t, prints(t, clitest.ExitFailed, "undelete cm/app --from="+endpoint, "AWS_ENDPOINT_URL_S3")), "precious")

	clitest.Install(t, map[string]string{clitest.Unit: "Environment=" + strings.Join(env, " ") +
		"\nExecStart=keelson --data-dir=" + dir + "/data --continuous-backup=s3://backups/a"})
	withService := func(code int, line, want string) {
		t.Setenv("AWS_ENDPOINT_URL_S3", "invalid://")
		prints(t, code, line, want)
	}
	withService(clitest.ExitOK, "undelete cm/app --from="+endpoint, "precious")
	withService(clitest.ExitOK, "undelete cm/app --from=s3://backups/a", "precious")
	withService(clitest.ExitUsage, "undo --revision=2 --from="+endpoint, "recreate  configmap/app")

	t.Setenv("AWS_ENDPOINT_URL_S3", "invalid://")
	if _, stderr, code := clitest.Run(t, []string{"AWS_PAGER=less"}, "undelete", "cm/app", "--from=s3://backups/a"); code != clitest.ExitOK {
		t.Errorf("a variable that selects no account hid the service's settings: %s", stderr)
	}
}

func TestNotFoundExplainsHistory(t *testing.T) {
	t.Parallel()
	for retention, want := range map[string]string{"0": "The history is off", "1h": "The history reaches back at least to 2"} {
		s := serverWith(t, "--history-retention="+retention)
		putDeleted(s, "configmaps/default/app", "v1", "ConfigMap", "", "")
		s.CompactAll()
		putDeleted(s, "configmaps/default/later", "v1", "ConfigMap", "", "")
		server := " --endpoints=" + s.Endpoint
		for _, command := range []string{"undelete", "log", "get"} {
			soonPrints(t, command+" cm/typo"+server, want)
		}
		prints(t, clitest.ExitUsage, "diff cm/typo"+server, want)
		if page := clitest.Visit(t, s.Endpoint).GetStatus("/object?key=/typo", http.StatusNotFound); !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
		prints(t, clitest.ExitUsage, "diff --at=1h"+server, want)
	}
}

// TestTimeBeforeTheHistory follows the advice. It must name its flag, because --since selects the state of a second earlier.
func TestTimeBeforeTheHistory(t *testing.T) {
	t.Parallel()
	for _, compacted := range []bool{false, true} {
		s := serverWith(t)
		putDeleted(s, "configmaps/default/app", "v1", "ConfigMap", "", "")
		server := " --endpoints=" + s.Endpoint
		if compacted {
			s.CompactAll()
			putDeleted(s, "configmaps/default/later", "v1", "ConfigMap", "", "")
		}
		for command, code := range map[string]int{"diff --at=1h": clitest.ExitUsage, "undo --dry-run --since=1h": clitest.ExitFailed} {
			refusal := prints(t, code, command+server, "the earliest state is --at=")
			if strings.Contains(refusal, "a backup may have it") != compacted {
				t.Errorf("only a compacted store can lack what a backup has, but with compacted=%t, %s says: %s", compacted, command, refusal)
			}
			prints(t, clitest.ExitOK, "ls "+regexp.MustCompile(`--at=[^;\s]+`).FindString(refusal)+server, "using revision")
		}
	}
}

// hookedWriter calls a function before each write.
type hookedWriter func()

func (hook hookedWriter) Write(p []byte) (int, error) {
	hook()
	return len(p), nil
}

// TestRetryAfterCompaction compacts when a command prints its first note, which is between two reads.
func TestRetryAfterCompaction(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{"diff --summary": "created   configmap/app -n default\n", "log --etcd-prefix=/registry ships": "ship.a.io/argo"} {
		s := serverWith(t, "--history-retention=1h")
		s.Object("/registry/configmaps/default/app", "v1", "ConfigMap", "", "")
		for _, group := range []string{"a.io", "b.io"} { // the name is ambiguous
			s.Object("/registry/apiextensions.k8s.io/customresourcedefinitions/ships."+group, "apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
				strings.Replace(definition, "test.io", group, 1))
		}
		s.Object("/registry/a.io/ships/default/argo", "a.io/v1", "Ship", "", "")
		var out bytes.Buffer
		root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
		root.AddCommand(inspect.Commands(nil)...)
		root.AddCommand(modify.Commands(nil)...)
		root.SetArgs(strings.Fields(line + " --from=" + s.Endpoint))
		root.SetOut(&out)
		root.SetErr(hookedWriter(sync.OnceFunc(s.CompactAll)))
		if err := root.ExecuteContext(t.Context()); err != nil && !errors.Is(err, cli.ErrDifferent) || !strings.Contains(out.String(), want) {
			t.Errorf("%s: %v\n%s", line, err, &out)
		}
	}
}

func TestEndpointsFlag(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/default/app", "v1", "ConfigMap", "", "")
	absent := []string{"ETCDCTL_ENDPOINTS=unix://" + t.TempDir() + "/none"}
	for _, command := range []string{"log", "top", "undelete", "ls"} {
		for _, flag := range []string{"--endpoints=" + strings.TrimPrefix(s.Endpoint, "http://"), "--from=" + s.Endpoint} {
			if _, stderr, code := clitest.Run(t, absent, command, flag); code != clitest.ExitOK {
				t.Errorf("%s %s: %s", command, flag, stderr)
			}
		}
	}
}

func TestEarlierContentsAreReportedLast(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/namespaces/shop", "v1", "Namespace", "", "")
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", "")
	s.Remove("/registry/namespaces/shop")
	out := prints(t, clitest.ExitOK, "undelete ns/shop --include=history,finished --password=hidden --from="+s.Endpoint, "NOT RESTORED: 1 object that was")
	if strings.Contains(out, "hidden") {
		t.Errorf("the password is shown:\n%s", out)
	}
	prints(t, clitest.ExitOK, advised(t, out), "kind: ConfigMap", "!NOT RESTORED")
}

// soonPrints repeats a command until it prints the texts.
func soonPrints(t *testing.T, line string, texts ...string) {
	t.Helper()
	testaid.Eventually(t, line+" prints "+strings.Join(texts, " and "), func() bool {
		stdout, stderr, _ := clitest.Run(t, nil, strings.Fields(line)...)
		return testaid.Shows(t, stdout+stderr, texts...)
	})
}
