package cmd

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
	"github.com/keelson-io/keelson/pkg/drivers/mysql/mytest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/pgtest"
	"github.com/keelson-io/keelson/pkg/listen/certtest"
)

const allWell = "All is well."

// settles repeats a command until it has the exit code and prints all texts,
// as for testaid.Shows. Runs of spaces count as one.
func settles(t *testing.T, code int, line string, texts ...string) string {
	t.Helper()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		args := strings.Fields(line)
		if time.Since(began) > 30*time.Second { // the machine is busy
			args = append(args, "--timeout=20s")
		}
		stdout, stderr, got := keelson(t, nil, args...)
		flat := strings.Join(strings.Fields(stdout+stderr), " ")
		if got == code && testaid.Shows(t, flat, texts...) {
			return stdout
		}
		if time.Since(began) > 3*time.Minute {
			t.Fatalf("keelson %s: exit code %d, want %d and %q:\n%s%s", line, got, code, texts, stdout, stderr)
		}
	}
}

// watched is a server that status asks.
type watched struct {
	*process
	dir, endpoint string
	status        string // the command
}

func newWatched(t *testing.T, args ...string) *watched {
	dir := shortDir(t)
	w := &watched{dir: dir, endpoint: "unix://" + dir + "/k.sock"}
	w.status = "status --endpoints=" + w.endpoint
	w.start(t, args...)
	return w
}

func (w *watched) start(t *testing.T, args ...string) {
	if w.process != nil {
		w.stop(syscall.SIGTERM)
	}
	w.process = startProcess(t, w.dir, nil, append([]string{"--data-dir=data", "--bcrypt-cost=4", "--listen-client-urls=" + w.endpoint}, args...)...)
	w.says(ready)
}

func (w *watched) stop(sig syscall.Signal) {
	w.signal(sig)
	w.ends()
	w.process = nil
}

func TestStatusOfOneServer(t *testing.T) {
	t.Parallel()
	w := newWatched(t, "--name=solo")
	settles(t, exitOK, w.status, "sqlite", "solo single up", "of 2.0 GiB", "Alarms: none", "Last backup: none is scheduled", "only server", allWell)
	var r health.Report
	must(t, json.Unmarshal([]byte(settles(t, exitOK, w.status+" -o json", `"problems": []`)), &r))
	if n := r.Nodes[0]; r.Verdict != "ok" || n.Version == "" || n.Disk == nil || n.Disk.Free == 0 || n.Size == 0 || !n.Serving {
		t.Errorf("the report is %+v", r)
	}
	settles(t, exitFailed, "member leave --endpoints="+w.endpoint, "not a cluster node", "nothing was changed")
	for _, bad := range []string{" -o yaml", " --timeout=0", ",", " extra", " --cacert=missing"} {
		settles(t, exitUsage, w.status+bad)
	}

	other := newWatched(t, "--datastore=memory")
	settles(t, exitOK, other.status, "memory only", allWell)
	settles(t, exitFailed, w.status+","+other.endpoint, "serves other data", "Remove it from --endpoints")

	w.signal(syscall.SIGSTOP)
	settles(t, exitFailed, w.status, "no answer in time")
	w.stop(syscall.SIGKILL)
	settles(t, exitFailed, w.status, "connection refused", "start it")
	settles(t, exitFailed, w.status+" -o json", `"verdict": "unhealthy"`, `"nodes": []`)
	w.start(t)
	settles(t, exitOK, w.status, allWell)
}

func TestStatusOfQuotaAndAlarms(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	c, value := connect(t, w.endpoint), strings.Repeat("v", 30<<10)
	for i := range 40 {
		must(t, errOf(c.Put(t.Context(), fmt.Sprint("k", i), value)))
	}
	w.start(t) // the size is only an estimate while writes are in the journal
	var r health.Report
	must(t, json.Unmarshal([]byte(settles(t, exitOK, w.status+" -o json")), &r))
	w.start(t, fmt.Sprint("--quota-backend-bytes=", r.Nodes[0].InUse*10/9))
	c = connect(t, w.endpoint)
	settles(t, exitFailed, w.status, "of its quota", "higher --quota-backend-bytes", "Alarms: none")
	fill := func() {
		for i := 0; errOf(c.Put(t.Context(), "last", value)) == nil; i++ {
			if i == 1000 {
				t.Fatal("the quota is never reached")
			}
		}
		settles(t, exitFailed, w.status, "Alarms: NOSPACE", "delete keys and compact", "etcdctl alarm disarm")
	}
	disarm := func() {
		must(t, errOf(c.AlarmDisarm(t.Context(), &clientv3.AlarmMember{})))
		settles(t, exitOK, w.status, allWell)
	}
	fill()
	deleted, err := c.Delete(t.Context(), "", clientv3.WithPrefix())
	must(t, err)
	must(t, errOf(c.Compact(t.Context(), deleted.Header.Revision, clientv3.WithCompactPhysical())))
	disarm()
	fill()
	w.start(t, "--quota-backend-bytes=8MiB")
	disarm()

	corrupt := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: deleted.Header.MemberId}
	must(t, errOf(pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(t.Context(), corrupt)))
	settles(t, exitFailed, w.status, "CORRUPT is raised for default", "docs/damage.md")
	w.stop(syscall.SIGTERM)
	prints(t, exitOK, "check --data-dir="+filepath.Join(w.dir, "data"))
	w.start(t, "--quota-backend-bytes=8MiB")
	disarm()
}

func TestStatusOfCertificates(t *testing.T) {
	t.Parallel()
	dir, ca := shortDir(t), certtest.New(t)
	issue := func(dir string, days int) {
		ca.IssueAs(t, dir, "localhost", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Duration(days*24+12) * time.Hour) })
	}
	issue(dir, 3)
	secure := "--listen-client-urls=unixs://" + dir + "/localhost"
	w := newWatched(t, secure, "--cert-file="+dir+"/localhost.crt", "--key-file="+dir+"/localhost.key")
	status := "status --insecure-skip-tls-verify --endpoints=unixs://" + dir + "/localhost"
	settles(t, exitFailed, status, "The server certificate of default expires in 3 days", "Replace its file")
	settles(t, exitFailed, "status --endpoints=unix://"+dir+"/localhost", "TLS")
	issue(dir, 90)
	settles(t, exitOK, status, "the first expires in 90 days (server, on default)", allWell)

	made := filepath.Join(w.dir, "data", "fixtures", "client")
	must(t, os.MkdirAll(made, 0o700))
	issue(made, 3)
	must(t, os.Rename(made+"/localhost.crt", made+"/cert.pem"))
	must(t, os.Rename(made+"/localhost.key", made+"/key.pem"))
	w.start(t, secure, "--auto-tls")
	settles(t, exitFailed, status, "expires in 3 days", "<data-dir>/fixtures and restart")
	must(t, os.Rename(made+"/cert.pem", dir+"/old.pem"))
	w.start(t, secure, "--auto-tls")
	settles(t, exitOK, status, allWell)
}

func TestStatusOfBackups(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(shortDir(t), "backups")
	must(t, os.WriteFile(dir, nil, 0o600)) // in the way
	args := []string{"--snapshot-schedule=@every 1s", "--snapshot-dir=" + dir}
	w := newWatched(t, args...)
	must(t, errOf(connect(t, w.endpoint).Put(t.Context(), "k", "v")))
	settles(t, exitFailed, w.status, "Last backup: none yet", `"backups will fail"`)
	settles(t, exitFailed, w.status, "The background job backup keeps failing")
	if !w.logged("backups will fail") {
		t.Error("the log lacks the line that status names")
	}
	w.says("a background job keeps failing")
	must(t, os.Remove(dir))
	settles(t, exitOK, w.status, " ago", allWell)

	w.stop(syscall.SIGTERM)
	must(t, os.RemoveAll(filepath.Join(w.dir, "data")))
	w.start(t, args...)
	settles(t, exitFailed, w.status, "may have lost its data", "move them out of --snapshot-dir")
	files, err := filepath.Glob(dir + "/*.db")
	must(t, err)
	for _, file := range files {
		_ = os.Rename(file, filepath.Join(w.dir, filepath.Base(file))) // the retention may have removed it
	}
	settles(t, exitOK, w.status, allWell)
}

func TestStatusOfContinuousBackup(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	first := newWatched(t)
	must(t, errOf(connect(t, first.endpoint).Put(t.Context(), "k", "v")))
	first.start(t, "--continuous-backup="+dir+"/one")
	first.says("has a new full copy") // other data may take over a backup without keys
	settles(t, exitOK, first.status, "Continuous backup: 0 s behind", allWell)
	second := newWatched(t)
	must(t, errOf(connect(t, second.endpoint).Put(t.Context(), "other", "data")))
	second.start(t, "--continuous-backup="+dir+"/one")
	settles(t, exitFailed, second.status, "Nothing is backed up", `"NOT backed up"`)
	second.start(t, "--continuous-backup="+dir+"/two")
	settles(t, exitOK, second.status, allWell)
}

func TestStatusChecksRights(t *testing.T) {
	t.Parallel()
	w := newWatched(t, "--quota-user-bytes=100KiB", "--max-request-bytes=95KiB")
	c := connect(t, w.endpoint)
	must(t, errOf(c.Put(t.Context(), "/hidden/k", strings.Repeat("v", 90<<10))))
	must(t, errOf(c.UserAdd(t.Context(), "neighbor", "secret")))
	must(t, errOf(c.RoleAdd(t.Context(), "neighbor")))
	must(t, errOf(c.UserGrantRole(t.Context(), "neighbor", "neighbor")))
	must(t, errOf(c.RoleGrantPermission(t.Context(), "neighbor", "/hidden/", "/hidden0", clientv3.PermissionType(clientv3.PermReadWrite))))
	addUsers(t, c)
	settles(t, exitUnchecked, w.status, "requires a login", "Set --user", "!single")
	settles(t, exitUnchecked, w.status+" --user=root:wrong", "authentication failed", "!single")
	settles(t, exitOK, w.status+" -o json --user=app:secret", "/app/", "~neighbor", "!hidden")
	settles(t, exitFailed, w.status+" -o json --user=neighbor:secret", "neighbor has filled", "!/app/")
	settles(t, exitFailed, w.status+" -o json --user=root:secret", "neighbor has filled", "/app/", "higher --quota-user-bytes")
	w.start(t, "--quota-user-bytes=8MiB")
	settles(t, exitOK, w.status+" --user=root:secret", allWell)
}

// TestStatusWithUsersWithoutMajority: a login needs a majority, but status does not.
func TestStatusWithUsersWithoutMajority(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	addUsers(t, connect(t, p.endpoint(0)))
	password, certificate := " --user=app:secret --endpoints="+p.endpoint(0), strings.Replace(p.as("app"), "--from", "--endpoints", 1)
	for _, as := range []string{password, certificate} {
		settles(t, exitFailed, "status"+as, "certificate of n0", "!does not answer", "!not serving", "two voting nodes")
	}
	settles(t, exitFailed, "member remove n1"+password, "only a user with the role root", "nothing was changed")
	p.stop(1)
	for _, as := range []string{password, certificate} {
		settles(t, exitFailed, "status"+as, "There is no majority", "n1 voter down")
	}
	settles(t, exitUnchecked, "status --user=app:wrong --endpoints="+p.endpoint(0), "!n1")
	p.start(1)
	settles(t, exitOK, "member remove n1 --user=root:secret --endpoints="+p.endpoint(0), "removed n1")
}

func TestStatusOfInstances(t *testing.T) {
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
			store, dir := "--datastore="+db.URL(name), shortDir(t)
			a := newWatched(t, store, "--name=a")
			settles(t, exitOK, a.status, kind+" ", "lessor up 0", "only server", allWell)
			b := newWatched(t, store, "--name=b")
			settles(t, exitOK, a.status, "b@", "instance up 0", "can lose 1 instance", allWell)
			settles(t, exitOK, b.status+","+a.endpoint, "a@", "lessor up 0", "can lose 1 instance", allWell)

			b.stop(syscall.SIGKILL)
			settles(t, exitFailed, a.status, "instance down", "cannot lose another instance", "Start it")
			b.start(t, store, "--name=b")
			settles(t, exitOK, a.status, "can lose 1 instance", allWell)

			must(t, db.Kill())
			settles(t, exitFailed, a.status, "cannot read from the database", "Start the database")
			must(t, db.Start())
			settles(t, exitOK, a.status, "can lose 1 instance", allWell)

			certtest.New(t).IssueAs(t, dir, "c", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Hour) })
			newWatched(t, store, "--name=c", "--listen-client-urls=unixs://"+dir+"/c", "--cert-file="+dir+"/c.crt", "--key-file="+dir+"/c.key")
			settles(t, exitFailed, a.status, "The server certificate of c@", "can lose 2 instances")
		})
	}
}
