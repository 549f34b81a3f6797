package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// place is where a kind of backup goes.
type place int

const (
	nowhere place = iota
	onDisk        // a second disk of each machine
	inBucket
)

func (p place) String() string { return [...]string{"off", "on a disk", "in the bucket"}[p] }

// site is how the operator has set keelson up.
type site struct {
	nodes      int
	witness    bool
	snapshots  place
	continuous place
	templated  bool // new machines get the backup settings in their files, and need not inherit them
	anyOrigin  bool // an empty server also restores another machine's backup
	delay      time.Duration
}

func randomSite(random *rand.Rand) site {
	s := []site{{nodes: 1}, {nodes: 1}, {nodes: 2}, {nodes: 2, witness: true}, {nodes: 3}, {nodes: 3}, {nodes: 3}, {nodes: 5}}[random.IntN(8)]
	s.snapshots = oneOf(random, onDisk, inBucket)
	s.continuous = oneOf(random, nowhere, inBucket, inBucket, inBucket)
	if s.nodes == 1 && random.IntN(4) == 0 {
		s.continuous = onDisk
	}
	s.templated = random.IntN(2) == 0
	s.delay = oneOf(random, time.Millisecond/2, 10*time.Millisecond)
	s.anyOrigin = random.IntN(3) == 0
	return s
}

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func (s site) String() string {
	return fmt.Sprintf("%d nodes, %v apart; witness: %t; snapshots %v; continuous backup %v; templated: %t; any origin: %t",
		s.nodes, 2*s.delay, s.witness, s.snapshots, s.continuous, s.templated, s.anyOrigin)
}

// hasRemoteBackup reports whether the data can outlast all machines.
func (s site) hasRemoteBackup() bool { return s.snapshots == inBucket || s.continuous == inBucket }

func (s site) snapshotLocation(m *machine) string {
	if s.snapshots == onDisk {
		return m.root + "/var/backups/keelson"
	}
	return "s3://" + bucketName + "/" + snapshotPrefix
}

func (s site) continuousLocation(m *machine) string {
	return [...]string{"", m.root + "/mnt", "s3://" + bucketName + "/" + logPrefix}[s.continuous]
}

// configure edits the package's file of a new machine. Unless it gets all settings, it inherits them when it joins.
func (w *world) configure(m *machine, all bool) {
	m.set("snapshot-schedule", fmt.Sprintf(`"@every %v"`, snapshotInterval))
	if w.site.anyOrigin {
		m.set("restore-origin", "any")
	}
	if w.site.witness {
		m.set("witness", w.witnessLocation())
	}
	if !all && w.site.snapshots == inBucket { // the package's value would pass for a choice, because of the machine's root
		m.set("snapshot-dir", "")
	}
	if all {
		m.set("snapshot-dir", w.site.snapshotLocation(m))
		m.set("snapshot-retention", fmt.Sprint(w.retention))
		m.set("continuous-backup", w.site.continuousLocation(m))
	}
}

// install sets the site up as the manual says. Without a template, a cluster grows from its first server.
func (w *world) install() {
	for i := range w.site.nodes {
		m := w.newMachine(wanted)
		w.configure(m, i == 0 || w.site.templated)
		m.enabled = i == 0 && (w.site.nodes == 1 || !w.site.templated)
		m.boot()
		if m.enabled {
			w.within(time.Minute, func() bool { return w.clients.put(m, "") })
		}
	}
	if w.site.nodes > 1 {
		w.found(shuffled(w.clients.random, w.with(wanted)))
	}
	w.settle()
}
