package cluster

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// TestHistoryModelInOperation plays an operator's year on the history model, with the package's settings, a continuous
// backup and a heartbeat. Each incident checks that its real problems stop the heartbeat, and follows their advice.
// Afterwards the site must be quiet, have exactly the model's keys and revision, and serve no purged value.
//
// internal/simulation has these incidents for SQLite and Raft, so those only get the downgrade, which needs the previous release.
func TestHistoryModelInOperation(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, kind := range []string{"SQLite", threeNodes, "PostgreSQL"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			o := operate(newHistoryModel(t, kind))
			incidents := map[string]func(){"downgrade": o.downgrade}
			if o.database != nil {
				maps.Copy(incidents, map[string]func(){
					"restore": o.restoreEarlier, "outage": o.outage, "crash": o.crash, "dead disks": o.loseDisks, "purge": func() { o.leak()() },
					"drill": o.drill, "etcd's restore": o.restoreAsEtcd, "revived value": o.reviveLeak,
					"start in an outage": o.startInOutage, "rollback": o.rollBack,
				})
			}
			o.work()
			o.expectQuiet()
			for _, x := range o.servers {
				if !strings.Contains(o.metrics(x), "keelson_reopens_total 0\n") {
					t.Errorf("KeelsonReopened fires for the new server %s", x.name)
				}
			}
			names := slices.Sorted(maps.Keys(incidents))
			for _, i := range o.rnd.Perm(len(names)) {
				t.Log(names[i], "at revision", o.revision(o.servers[0]))
				incidents[names[i]]()
				o.expectData()
				o.work()
				o.expectQuiet()
			}
		})
	}
}

// leak writes a Secret, and rotates or deletes it. The result purges it.
func (o *operated) leak() (purge func()) {
	name := fmt.Sprint("s", len(o.leaks))
	revision := o.writeSecret(name, leakedValue)
	o.awaitBackups()
	o.writeSecret(name, []string{"", "bmV3"}[o.rnd.IntN(2)])
	return func() { o.purgeSecret(name, revision) }
}

func (o *operated) purgeSecret(name string, leaked int64) {
	o.site.purge("secret/"+name, "-n", "shop", "--yes", "--endpoints", o.anyServer().endpoint)
	o.leaks[name] = leaked
}

// reviveLeak restores a snapshot in which a purged value is current, after the loss of the servers' disks.
func (o *operated) reviveLeak() {
	revision := o.writeSecret("revived", leakedValue)
	file, l := o.snapshot()
	o.writeSecret("revived", "bmV3")
	o.purgeSecret("revived", revision)
	o.stop(o.servers...)
	o.removeData()
	o.keelson(append([]string{"restore", file, "--yes"}, o.servers[0].settings...)...)
	o.start(o.servers...)
	o.jumpTo(l)
	_, advised, _ := strings.Cut(o.expectAlarm("purge-revived", o.servers...), "run: keelson ")
	o.writeSecret("revived", "bmV3")
	o.site.purge(append(strings.Fields(advised)[1:], "--yes", "--endpoints", o.anyServer().endpoint)...)
}

func (o *operated) crash() {
	i := o.rnd.IntN(len(o.servers))
	o.servers[i].Kill()
	if len(o.servers) > 1 {
		o.expectAlarm("down", slices.Delete(slices.Clone(o.servers), i, i+1)...)
	}
	o.start(o.servers[i])
}

// outage lasts for the minute of lag that status tolerates.
func (o *operated) outage() {
	o.offline.Store(true)
	o.work()
	o.expectAlarm("continuous-backup", o.servers...)
	o.offline.Store(false)
}

func (o *operated) startInOutage() {
	o.stop(o.servers...)
	o.offline.Store(true)
	o.start(o.servers...)
	o.work()
	o.expectAlarm("continuous-backup", o.servers...)
	o.offline.Store(false)
}

// downgrade follows the manual. Its restart ends before the bucket has answered.
func (o *operated) downgrade() {
	o.stop(o.servers...)
	o.offline.Store(true)
	o.start(o.servers...)
	o.work()
	o.stop(o.servers...)
	o.offline.Store(false)
	o.install(harness.PreviousBinary(o.t))
	o.start(o.servers...)
	o.work()
	o.awaitBackups()
	o.work()
	o.stop(o.servers...)
	o.install(harness.KeelsonBinary(o.t))
	o.start(o.servers...)
}

// drill runs a restored copy with production's backup settings on another machine. Production restarts right afterwards.
func (o *operated) drill() {
	x := &siteServer{name: "drill", program: harness.KeelsonBinary(o.t), data: o.dir + "/drill", endpoint: "unix://" + o.dir + "/drill.sock"}
	x.settings = append(o.packaged(x), "--data-dir", x.data)
	o.keelson(append([]string{"restore", "--yes"}, x.settings...)...)
	o.start(x)
	harness.Eventually(o.t, "the drill asks for the backup", func() bool { return strings.Contains(string(x.Log()), "taking over") })
	x.Kill()
	o.stop(o.servers...)
	o.start(o.servers...)
}

// mistake returns a snapshot, after which there are more writes and a purge.
func (o *operated) mistake() (file string, l timeline) {
	purge := o.leak()
	file, l = o.snapshot()
	o.work()
	purge()
	o.awaitBackups()
	return file, l
}

func (o *operated) restoreEarlier() {
	file, l := o.mistake()
	o.restore(file)
	o.jumpTo(l)
}

// restoreAsEtcd knows nothing of keelson's settings, and does not raise the revision.
func (o *operated) restoreAsEtcd() {
	file, l := o.mistake()
	o.stop(o.servers...)
	o.removeData()
	first := o.servers[0]
	database := first.settings[slices.Index(first.settings, "--datastore")+1]
	o.keelson("snapshot", "restore", file, "--data-dir", first.data, "--force", "--datastore", database, "--bump-revision=0")
	o.start(o.servers...)
	o.continueFrom(l)
}

func (o *operated) removeData() {
	for _, x := range o.servers {
		testaid.Must(o.t, os.RemoveAll(x.data))
	}
}

func (o *operated) loseDisks() {
	o.leak()()
	o.awaitBackups()
	o.stop(o.servers...)
	o.removeData()
	o.start(o.servers...)
}

// whileOff runs a script in the directory of the database.
func (o *operated) whileOff(script string) {
	o.stop(o.servers...)
	testaid.Must(o.t, o.database.Kill())
	o.run("sh", "-ec", `cd "$0"; `+script, o.databaseDir)
	testaid.Must(o.t, o.database.Start())
	o.start(o.servers...)
}

var advisedRestore = regexp.MustCompile(`run: keelson restore (.*?) \(`)

// rollBack returns the database to an image, and then takes one of the two ways that status offers.
func (o *operated) rollBack() {
	purge := o.leak()
	o.whileOff("cp -a data data.image")
	image := o.clone()
	o.work()
	purge()
	o.awaitBackups()
	later := o.clone()
	o.whileOff("rm -r data; mv data.image data")
	o.expectAlarm("rollback", o.servers...)
	o.jumpTo(image)
	o.write("since", "the rollback")
	o.awaitBackups()
	var advice string
	o.await("the advice counts the write", func() error {
		if advice = o.expectAlarm("rollback", o.servers...); !strings.Contains(advice, "(1 changed key so far") {
			return errors.New(advice)
		}
		return nil
	})
	if o.rnd.IntN(2) == 0 {
		o.acknowledge()
		return
	}
	kept := o.restore(strings.Fields(advisedRestore.FindStringSubmatch(advice)[1])...)
	o.keelson("get", "--raw", modelPrefix+"since", "--from", kept)
	o.jumpTo(later)
}
