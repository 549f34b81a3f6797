package status_test

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func TestStatusOfOneServer(t *testing.T) {
	t.Parallel()
	w := clitest.NewServer(t, "--name=solo")
	clitest.Settles(t, clitest.ExitOK, w.Status, "sqlite", "solo single up", "of 2.0 GiB", "Alarms: none", "Last backup: none is scheduled", "only server", clitest.Warned)
	var r health.Report
	testaid.Must(t, json.Unmarshal([]byte(clitest.Settles(t, clitest.ExitOK, w.Status+" -o json", `"problems": []`)), &r))
	if n := r.Nodes[0]; r.Verdict != "ok" || n.Version == "" || n.Disk == nil || n.Disk.Free == 0 || n.Size == 0 || !n.Serving {
		t.Errorf("the report is %+v", r)
	}
	clitest.Settles(t, clitest.ExitFailed, "member leave --endpoints="+w.Endpoint, "not a cluster node", "nothing was changed")
	for _, bad := range []string{" -o yaml", " --timeout=0", ",", " extra", " --cacert=missing"} {
		clitest.Settles(t, clitest.ExitUsage, w.Status+bad)
	}

	other := clitest.NewServer(t, "--datastore=memory")
	clitest.Settles(t, clitest.ExitOK, other.Status, "memory only", clitest.Warned)
	clitest.Settles(t, clitest.ExitFailed, w.Status+","+other.Endpoint, "serves other data", "Remove it from --endpoints")

	w.Signal(syscall.SIGSTOP)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "no answer in time")
	w.Stop(syscall.SIGKILL)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "connection refused", "start it")
	clitest.Settles(t, clitest.ExitFailed, w.Status+" -o json", `"verdict": "unhealthy"`, `"nodes": []`)
	w.Restart(t)
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
}

func TestStatusOfQuotaAndAlarms(t *testing.T) {
	t.Parallel()
	w := clitest.NewServer(t)
	c, value := clitest.Connect(t, w.Endpoint), strings.Repeat("v", 30<<10)
	for i := range 40 {
		testaid.Must(t, clitest.ErrOf(c.Put(t.Context(), fmt.Sprint("k", i), value)))
	}
	w.Restart(t) // the size is only an estimate while writes are in the journal
	var r health.Report
	testaid.Must(t, json.Unmarshal([]byte(clitest.Settles(t, clitest.ExitOK, w.Status+" -o json")), &r))
	w.Restart(t, fmt.Sprint("--quota-backend-bytes=", r.Nodes[0].InUse*10/9))
	c = clitest.Connect(t, w.Endpoint)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "of its quota", "higher --quota-backend-bytes", "Alarms: none")
	fill := func() {
		for i := 0; clitest.ErrOf(c.Put(t.Context(), "last", value)) == nil; i++ {
			if i == 1000 {
				t.Fatal("the quota is never reached")
			}
		}
		clitest.Settles(t, clitest.ExitFailed, w.Status, "Alarms: NOSPACE", "delete keys and compact", "~etcdctl")
	}
	disarm := func() {
		testaid.Must(t, clitest.ErrOf(c.AlarmDisarm(t.Context(), &clientv3.AlarmMember{})))
		clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
	}
	fill()
	deleted, err := c.Delete(t.Context(), "", clientv3.WithPrefix())
	testaid.Must(t, err)
	testaid.Must(t, clitest.ErrOf(c.Compact(t.Context(), deleted.Header.Revision, clientv3.WithCompactPhysical())))
	clitest.Settles(t, clitest.ExitOK, w.Status)
	fill()
	w.Restart(t, "--quota-backend-bytes=8MiB")
	clitest.Settles(t, clitest.ExitOK, w.Status)

	corrupt := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: deleted.Header.MemberId}
	testaid.Must(t, clitest.ErrOf(pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(t.Context(), corrupt)))
	clitest.Settles(t, clitest.ExitFailed, w.Status, "CORRUPT is raised for default", "docs/damage.md")
	w.Stop(syscall.SIGTERM)
	clitest.Prints(t, clitest.ExitOK, "check --data-dir="+filepath.Join(w.Dir, "data"))
	w.Restart(t, "--quota-backend-bytes=8MiB")
	disarm()
}

func TestStatusOfCertificates(t *testing.T) {
	t.Parallel()
	dir, ca := testaid.ShortDir(t), certtest.New(t)
	issue := func(dir string, days int) {
		ca.IssueAs(t, dir, "localhost", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Duration(days*24+12) * time.Hour) })
	}
	issue(dir, 3)
	secure := "--listen-client-urls=unixs://" + dir + "/localhost"
	w := clitest.NewServer(t, secure, "--cert-file="+dir+"/localhost.crt", "--key-file="+dir+"/localhost.key")
	status := "status --insecure-skip-tls-verify --endpoints=unixs://" + dir + "/localhost"
	clitest.Settles(t, clitest.ExitFailed, status, "The server certificate of default expires in 3 days", "Replace its file")
	clitest.Settles(t, clitest.ExitFailed, "status --endpoints=unix://"+dir+"/localhost", "TLS")
	issue(dir, 90)
	clitest.Settles(t, clitest.ExitOK, status, "the first expires in 90 days (server, on default)", clitest.Warned)

	made := filepath.Join(w.Dir, "data", "fixtures", "client")
	testaid.Must(t, os.MkdirAll(made, 0o700))
	issue(made, 3)
	testaid.Must(t, os.Rename(made+"/localhost.crt", made+"/cert.pem"))
	testaid.Must(t, os.Rename(made+"/localhost.key", made+"/key.pem"))
	w.Restart(t, secure, "--auto-tls")
	clitest.Settles(t, clitest.ExitFailed, status, "expires in 3 days", "<data-dir>/fixtures and restart")
	testaid.Must(t, os.Rename(made+"/cert.pem", dir+"/old.pem"))
	w.Restart(t, secure, "--auto-tls")
	clitest.Settles(t, clitest.ExitOK, status, clitest.Warned)
}

func TestStatusOfBackups(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := filepath.Join(testaid.ShortDir(t), "backups")
	testaid.Must(t, os.WriteFile(dir, nil, 0o600)) // in the way
	args := []string{"--snapshot-schedule=@every 1s", "--snapshot-dir=" + dir}
	w := clitest.NewServer(t, args...)
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, w.Endpoint).Put(t.Context(), "k", "v")))
	clitest.Settles(t, clitest.ExitFailed, w.Status, "Last backup: none yet", `"backups will fail"`)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "The background job backup keeps failing")
	if !w.Logged("backups will fail") {
		t.Error("the log lacks the line that status names")
	}
	w.Says("a background job keeps failing")
	testaid.Must(t, os.Remove(dir))
	clitest.Settles(t, clitest.ExitOK, w.Status, " ago", clitest.Warned)

	w.Stop(syscall.SIGTERM)
	testaid.Must(t, os.RemoveAll(filepath.Join(w.Dir, "data")))
	w.Restart(t, args...)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "may have lost its data", "move them out of --snapshot-dir")
	files, err := filepath.Glob(dir + "/*.db")
	testaid.Must(t, err)
	for _, file := range files {
		_ = os.Rename(file, filepath.Join(w.Dir, filepath.Base(file))) // the retention may have removed it
	}
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
}

func TestStatusOfContinuousBackup(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	first := clitest.NewServer(t)
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, first.Endpoint).Put(t.Context(), "k", "v")))
	first.Restart(t, "--continuous-backup="+dir+"/one")
	first.AwaitLog("has a new full copy") // other data may take over a backup without keys
	clitest.Settles(t, clitest.ExitOK, first.Status, "Continuous backup: 0 s behind", clitest.Warned)
	second := clitest.NewServer(t)
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, second.Endpoint).Put(t.Context(), "other", "data")))
	second.Restart(t, "--continuous-backup="+dir+"/one")
	clitest.Settles(t, clitest.ExitFailed, second.Status, "Nothing is backed up", `"NOT backed up"`)
	second.Restart(t, "--continuous-backup="+dir+"/two")
	clitest.Settles(t, clitest.ExitOK, second.Status, clitest.Warned)
}

func TestStatusChecksRights(t *testing.T) {
	t.Parallel()
	w := clitest.NewServer(t, "--quota-user-bytes=100KiB", "--max-request-bytes=95KiB")
	c := clitest.Connect(t, w.Endpoint)
	testaid.Must(t, clitest.ErrOf(c.Put(t.Context(), "/hidden/k", strings.Repeat("v", 90<<10))))
	testaid.Must(t, clitest.ErrOf(c.UserAdd(t.Context(), "neighbor", "secret")))
	testaid.Must(t, clitest.ErrOf(c.RoleAdd(t.Context(), "neighbor")))
	testaid.Must(t, clitest.ErrOf(c.UserGrantRole(t.Context(), "neighbor", "neighbor")))
	testaid.Must(t, clitest.ErrOf(c.RoleGrantPermission(t.Context(), "neighbor", "/hidden/", "/hidden0", clientv3.PermissionType(clientv3.PermReadWrite))))
	clitest.AddUsers(t, c)
	clitest.Settles(t, clitest.ExitUnchecked, w.Status, "requires a login", "Set --user", "!single")
	clitest.Settles(t, clitest.ExitUnchecked, w.Status+" --user=root:wrong", "authentication failed", "!single")
	clitest.Settles(t, clitest.ExitOK, w.Status+" -o json --user=app:secret", "/app/", "~neighbor", "!hidden")
	clitest.Settles(t, clitest.ExitUnchecked, w.Status+" --acknowledge --user=app:secret", "the role root", "!Set --user", "!requires a login")
	clitest.Settles(t, clitest.ExitFailed, w.Status+" -o json --user=neighbor:secret", "neighbor has filled", "~/app/")
	clitest.Settles(t, clitest.ExitFailed, w.Status+" -o json --user=root:secret", "neighbor has filled", "/app/", "higher --quota-user-bytes")
	w.Restart(t, "--quota-user-bytes=8MiB")
	clitest.Settles(t, clitest.ExitOK, w.Status+" --user=root:secret", clitest.Warned)
}

// TestStatusWithUsersWithoutMajority: a login needs a majority, but status does not.
func TestStatusWithUsersWithoutMajority(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	p := clitest.StartPair(t)
	clitest.AddUsers(t, clitest.Connect(t, p.Endpoint("n0")))
	password, certificate := " --user=app:secret --endpoints="+p.Endpoint("n0"), strings.Replace(p.As("app"), "--from", "--endpoints", 1)
	for _, as := range []string{password, certificate} {
		clitest.Settles(t, clitest.ExitFailed, "status"+as, "certificate of n0", "!does not answer", "!not serving", "two voting nodes")
	}
	clitest.Settles(t, clitest.ExitFailed, "member remove n1"+password, "only a user with the role root", "nothing was changed")
	p.Stop("n1")
	for _, as := range []string{password, certificate} {
		clitest.Settles(t, clitest.ExitFailed, "status"+as, "There is no majority", "n1 voter down")
	}
	clitest.Settles(t, clitest.ExitUnchecked, "status --user=app:wrong --endpoints="+p.Endpoint("n0"), "!n1")
	p.Start("n1")
	clitest.Settles(t, clitest.ExitOK, "member remove n1 --user=root:secret --endpoints="+p.Endpoint("n0"), "removed n1")
}

func TestStatusOfInstances(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	type database interface {
		URL(string, ...string) string
		Start() error
		Kill() error
	}
	for kind, open := range map[string]func(*testing.T) (database, string){
		"postgres": func(t *testing.T) (database, string) { return pgtest.ForTest(t), "postgres" },
		"mysql":    func(t *testing.T) (database, string) { return mytest.ForTest(t), "keelson" },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			db, name := open(t)
			store, dir := "--datastore="+db.URL(name), testaid.ShortDir(t)
			a := clitest.NewServer(t, store, "--name=a")
			clitest.Settles(t, clitest.ExitOK, a.Status, kind+" ", "lessor up 0", "only server", clitest.AllWell)
			b := clitest.NewServer(t, store, "--name=b")
			clitest.Settles(t, clitest.ExitOK, a.Status, "b@", "instance up 0", "can lose 1 instance", clitest.AllWell)
			clitest.Settles(t, clitest.ExitOK, b.Status+","+a.Endpoint, "a@", "lessor up 0", "can lose 1 instance", clitest.AllWell)

			b.Stop(syscall.SIGKILL)
			clitest.Settles(t, clitest.ExitFailed, a.Status, "instance down", "cannot lose another instance", "Start it")
			b.Restart(t, store, "--name=b")
			clitest.Settles(t, clitest.ExitOK, a.Status, "can lose 1 instance", clitest.AllWell)

			testaid.Must(t, db.Kill())
			clitest.Settles(t, clitest.ExitFailed, a.Status, "cannot read from the database", "Start the database")
			testaid.Must(t, db.Start())
			clitest.Settles(t, clitest.ExitOK, a.Status, "can lose 1 instance", clitest.AllWell)

			certtest.New(t).IssueAs(t, dir, "c", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Hour) })
			clitest.NewServer(t, store, "--name=c", "--listen-client-urls=unixs://"+dir+"/c", "--cert-file="+dir+"/c.crt", "--key-file="+dir+"/c.key")
			clitest.Settles(t, clitest.ExitFailed, a.Status, "The server certificate of c@", "can lose 2 instances")
		})
	}
}
