package backup_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestRollback starts old data while the bucket is unreachable, and lets clients write beyond the backup's
// revision and compact. It then follows the advice of status.
func TestRollback(t *testing.T) {
	tier.Full(t)
	storage := newSiteWithS3(t)
	inEachWorld(t, []string{"sqlite", "postgres", "mysql"}, func(w *world) {
		s := w.newSite("own")
		w.boot(s, nil)
		old, stale := w.newPlace(s.place), s.want
		w.boot(s, nil)
		later, seen := []string{s.saved, s.want}, s.revision
		if w.pg != nil { // as a provider does
			s.place, s.kept = old, 1
		} else {
			w.replace(s.place, old)
		}
		awaitNextSecond()

		storage.unreachable.Store(w.Name(), true)
		endpoint, c, stop := w.connect(s)
		if got := w.read(c); got != stale {
			w.Fatalf("it serves %q", got)
		}
		for w.write(s, c) < seen+20 {
			testaid.Must(w, clitest.ErrOf(c.Compact(w.Context(), s.revision, clientv3.WithCompactPhysical())))
		}
		if w.datastore == "sqlite" {
			stop()
			endpoint, c, stop = w.connect(s)
		}
		seen = s.revision
		watch := c.Watch(w.Context(), "/k", clientv3.WithRev(seen+1), clientv3.WithCreatedNotify())
		<-watch
		storage.unreachable.Delete(w.Name())

		source := ".db (it shows"
		if w.continuous {
			source = "--timeline=1 (it shows"
		}
		clitest.Settles(w.T, clitest.ExitFailed, "status --endpoints="+endpoint, "rolled back", source)
		if answer := <-watch; !errors.Is(answer.Err(), rpctypes.ErrCompacted) {
			w.Fatalf("the watcher is not told to list again: %+v", answer)
		}
		for range modelRetention + 1 {
			w.write(s, c)
			w.awaitSnapshot(s, c)
		}
		clitest.Prints(w.T, clitest.ExitOK, fmt.Sprintf("get /k --revision=%d --endpoints=%s", seen-1, endpoint), "-write")
		clitest.Prints(w.T, clitest.ExitFailed, fmt.Sprintf("get /k --revision=%d --endpoints=%s", seen+9, endpoint), "gap")
		stop()

		endpoint, _, stop = w.connect(s)
		status := clitest.Settles(w.T, clitest.ExitFailed, "status --endpoints="+endpoint, "rolled back", source)
		stop()
		command := regexp.MustCompile(`keelson (restore \S+ ?` + regexp.QuoteMeta(strings.Fields(source)[0]) + `)`)
		advised := command.FindStringSubmatch(strings.Join(strings.Fields(status), " "))[1]
		_, refusal, code := w.run(s, "restore --yes")
		if code == clitest.ExitOK || !testaid.Shows(w.T, refusal, advised, "since the rollback") {
			w.Fatalf("restore does not offer both states: %s", refusal)
		}
		w.recover(s, advised)
		s.harmless = true
		if got := w.boot(s, nil); got != later[0] && got != later[1] {
			w.Errorf("it serves %q, not one of %q", got, later)
		}
	})
}

// TestRollbackUnderRunningServer: the server raises the revision by itself, which must not hide the later snapshot.
func TestRollbackUnderRunningServer(t *testing.T) {
	tier.Gate(t)
	newSiteWithS3(t)
	w := newWorld(t, "postgres", false)
	s := w.newSite("own")
	endpoint, c, _ := w.connect(s)
	whileDown := func(script string) {
		testaid.Must(t, errors.Join(w.pg.Stop(), exec.Command("sh", "-ec", `cd "$0"; `+script, w.pg.Dir()).Run(), w.pg.Start()))
	}
	w.write(s, c)
	whileDown("cp -a data old")
	later := w.write(s, c)
	w.awaitSnapshot(s, c)
	whileDown("rm -r data; mv old data")
	w.write(s, c)
	clitest.Settles(t, clitest.ExitFailed, "status --endpoints="+endpoint, "rolled back", fmt.Sprintf("-%d-", later))
}

// TestRollbackWithMemory imitates a VM that returns to a snapshot of its memory, after keelson has restarted.
func TestRollbackWithMemory(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	p := newSite(t)
	location, data := t.TempDir(), p.dir+"/data"
	flags := []string{"--data-dir=" + data, "--continuous-backup=" + location}
	frozen, c := p.serve(flags...)
	p.put(c, location, "a")
	frozen.Signal(syscall.SIGSTOP)
	testaid.Must(t, errors.Join(os.Rename(data, data+".frozen"), exec.Command("cp", "-a", data+".frozen", data).Run()))
	future, other := p.serve(flags...)
	p.put(other, location, "b")
	kill(future)
	testaid.Must(t, errors.Join(os.RemoveAll(data), os.Rename(data+".frozen", data)))
	frozen.Signal(syscall.SIGCONT)
	clitest.Settles(t, clitest.ExitFailed, "status --endpoints="+c.Endpoints()[0], "rolled back", "--timeline=1")
}
