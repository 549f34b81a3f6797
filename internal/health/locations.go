package health

import (
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/protection"
)

// judgeLocations finds servers that disagree about a bucket. Directories may differ, since each machine has its own mounts.
func (r *Report) judgeLocations() {
	snapshots, continuous := map[string][]string{}, map[string][]string{}
	for _, n := range r.Nodes {
		if n.Backup != nil {
			snapshots[n.Backup.Location] = append(snapshots[n.Backup.Location], n.Label())
		}
		if n.Continuous != nil {
			continuous[n.Continuous.Location] = append(continuous[n.Continuous.Location], n.Label())
		}
	}
	r.compareLocations(protection.SnapshotDir, snapshots)
	r.compareLocations(protection.Continuous, continuous)
}

func (r *Report) compareLocations(setting protection.Setting, servers map[string][]string) {
	delete(servers, "") // not reported
	locations := slices.Sorted(maps.Keys(servers))
	isBucket := func(location string) bool { return strings.HasPrefix(location, "s3://") } // objstore would link the S3 client
	if len(locations) < 2 || !slices.ContainsFunc(locations, isBucket) {
		return
	}
	for i, location := range locations {
		locations[i] += " on " + strings.Join(servers[location], ", ")
	}
	r.add(CodeBackupLocations, nil, "The servers have different backup locations: "+strings.Join(locations, "; ")+
		". Only one server makes backups at a time, so a restore from another location would get old data.",
		"Give all servers the same --"+string(setting)+", preferably the one with the newest backup, and restart them one at a time.")
}
