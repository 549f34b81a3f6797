package health

import (
	"testing"
	"time"
)

func TestDiskLoss(t *testing.T) {
	snapshots := &Backup{Last: now.Add(-3 * time.Hour), Storage: Storage{Location: "/mnt/b"}}
	bucket, local := Storage{Location: "s3://b"}, Storage{Location: "/b", BesideData: true}
	for want, n := range map[string]Node{
		"loses everything":   {Continuous: &Continuous{Storage: bucket, Active: true, Restorable: true, Conflict: true}, Backup: &Backup{}},
		"loses the last 1 s": {Continuous: &Continuous{Storage: bucket, Active: true, Restorable: true}, Backup: snapshots},
		"loses the last 3 h, if /mnt/b is on another disk": {Continuous: &Continuous{Storage: local, Active: true, Restorable: true}, Backup: snapshots},
	} {
		n.Complete = true
		r := &Report{Time: now, Nodes: []Node{n}}
		if got := r.diskLoss(r.restorable()); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	if got := soundCluster().diskLoss(nil); got != "loses nothing on one node; on all nodes, it loses everything" {
		t.Errorf("a cluster %s", got)
	}
}
