package simulation

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// regressions are plans that the gate plays whatever the seeds choose. The first word selects the site, which the comment describes.
var regressions = map[string]string{
	// One server, with both backups in the bucket.
	"identities":      "28 renamed-hosts:1 reinstalled-systems:1 moved-disks:1 changed-path:1 dead-disks:1",
	"neighbors":       "28 drill:1 drill:8 drill:9 second-site:1 second-site:9",
	"old data":        "28 rollback:1 rollback:201 missing-mount:1 long-outage:1",
	"purges":          "28 purge:1 restore-purged:1 restore-purged:4 restore-purged:8 etcd-restore:1",
	"resets":          "28 reset:1 reset:176 reset:936",
	"purge and reset": "28 rollback:201 reset:1",
	"no volume":       "28 outage-without-volume:1 dead-disks:1",
	"aged leases":     "28 aged-leases:1",
	"only snapshots":  "24 drill:1 drill:8 drill:9 dead-disks:1 rollback:1 quiet-spell:1", // no continuous backup, and any origin

	// Two nodes, with snapshots in a bucket that another site uses too.
	"new machines, shared bucket": "8060 second-site:565321 lost-machines:254946",

	// Three nodes, with both backups in the bucket.
	"lost disks":                 "17 dead-disks:1 lost-disk:1",
	"restored cluster":           "17 etcd-restore:1 restore:1",
	"shrinking cluster":          "17 long-downtime:1 shrink:1",
	"cloned last member":         "17 shrink:655838 clone:772248",
	"shorter retention":          "17 shorter-retention:1",
	"retired machines":           "17 rolling-replacement:1 retired-boots:1",
	"retired and rebooting":      "17 rolling-replacement:1 retired-beside-reboot:1",
	"retired and joining":        "17 rolling-replacement:1 retired-beside-join:1",
	"refused return":             "17 refused-return:1 refused-return:4",
	"playbook":                   "17 playbook:1 playbook:2 playbook:3",
	"repeated removal":           "17 repeated-removal:1",
	"lingering machine":          "17 lingering:1",
	"wiped retired machine":      "17 rolling-replacement:1 retired-beside-reboot:2",
	"old nodes after a recovery": "17 lost-machines:2 old-nodes-return:1 old-nodes-return:2 old-nodes-return:3",
	"reverted cluster":           "17 rollback:1",

	// Two nodes and a witness.
	"witness":           "1 stale-survivor:1 witness-away:1 new-witness:1 dead-disks:1 restore:1",
	"returning volumes": "1 reset:568 missing-mount:883",
	"a lone renewal":    "1715 partition:269542 +kill:382498 aged-leases:1",
	"two policies":      "1 restart-in-outage:1 shorter-retention:2",
	"lost pair":         "5 dead-disks:1", // with only local snapshots
	"earlier snapshots": "5 dead-disks:1 quiet-spell:1",

	// Other sites, on which a plan once failed.
	"witness after a shrink": "1799575063 shrink:303457 grow:864900",
	"offline bucket":         "1122 restart-in-outage:1 bucket-away:894245 +new-address:352930",
	"replaced machine":       "18 replace:3 retired-boots:1",
	"lost founder": "6015 lost-disks:827395 grow:27310 dead-disks:70688 purge:827255 bucket-away:173059 " +
		"+lost-disks:721539 +lost-disks:465570 +replace:227408",
	"inherited settings": "61 shrink:3 bucket-away:1 bucket-away:3 lost-disk:1",
	"short-lived server": "6165 bucket-away:613012 lost-machines:995723 lost-machines:162464 rollback:626002 lost-machines:183617",
	"old majority finds a later snapshot": "8452 restore:3943 longer-retention:288869 reboot:417173 longer-retention:284496 restart:527886 " +
		"+move-leader:113480 longer-retention:918042 kill:881507 lost-machines:107719 +new-address:173852 old-nodes-return:477827",
	"replacing both nodes at once": "8807 replace:726370 restart:946912 replace:479585 +replace:588667 +partition:865151",
	"rival found a round later": "8824 restart:666531 +replace:803891 new-witness:296776 restart:916638 lost-machines:721251 " +
		"retired-boots:376103 restart:488072",
	"snapshot of a drill": "8933 kill:669267 +reboot:368135 reset:983619 drill:960251 longer-retention:880616 +new-address:702708 " +
		"changed-path:882190 restore:853971 lost-machines:542630 +lost-machines:24136",
	"retiring the last member":     "1799121623 replace:152259 +replace:585452 +rolling-replacement:76805",
	"growing in an outage":         "22 rolling-replacement:688365 lost-machines:781718 +grow:747549 retired-beside-reboot:468205",
	"lost snapshot file":           "8400 quiet-spell:128539 restore:739867 lost-machines:173438",
	"old node between restores":    "1799148083 replace:861365 lost-disks:258884 retired-boots:20611 lost-disks:34198",
	"new disk and address":         "1799156762 new-address:194293 lost-disk:917619 +restart:140591 +new-address:999945",
	"lone leader at a new address": "1799156762 new-address:194293 lost-disk:917619 +new-address:202113",
	"back as another member":       "1799156970 replace:642275 lost-disk:476429 +replace:440727 +new-address:471276",
	"retired without data":         "1799157086 new-address:925054 lost-disks:979291 +rolling-replacement:227357 retired-beside-reboot:163847",
	"single node finds an old one": "1799104328 rolling-replacement:599767 shrink:870934 lost-machines:240402 retired-boots:981920 " +
		"+lost-disk:814012",
}

func TestRegressions(t *testing.T) {
	tier.Gate(t)
	if tier.Racing() {
		t.Skip("needs a run without the race detector, under which a plan takes minutes")
	}
	for name, text := range regressions {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := parsePlan(text)
			switch r := run(t, p); {
			case r.Rule != "":
				t.Errorf("%s: %s\n%s", r.Rule, r.Text, r.transcript)
			case len(r.played.steps) < len(p.steps):
				t.Errorf("only %q fits the site\n%s", r.played, r.transcript)
			}
		})
	}
}
