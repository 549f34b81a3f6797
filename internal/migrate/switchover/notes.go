package switchover

import (
	"cmp"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// backupNote says what happens to the backups that the operator may have set up.
func (p *Plan) backupNote() string {
	note := "Your own backups of " + p.Datastore(false) + " will fail, or copy stale data. "
	if len(p.Backups) == 0 {
		return note + "keelson is set up to make no backups: see docs/backup.md."
	}
	return note + "keelson's backups go to " + strings.Join(p.Backups, " and ") + "."
}

// k3sSnapshotNote says that k3s's snapshots stop, and translates their settings. The operator applies
// them, because the credentials may be in a Secret, or limited to k3s's folder.
func k3sSnapshotNote(settings map[string]string) string {
	const word, cron = `[^\s'"]+`, `@every \w+|@\w+|(?:[^\s'"]+ +){4}[^\s'"]+`
	value := func(name, pattern string) (last string) {
		setting := regexp.MustCompile(`(?m)^[^#\n]*\betcd-` + name + `['"]?[ =:]+['"]?(` + pattern + `)`)
		for _, source := range slices.Sorted(maps.Keys(settings)) { // the flags win, and sort last
			if found := setting.FindStringSubmatch(settings[source]); found != nil {
				last = found[1]
			}
		}
		return last
	}
	lines := []string{"k3s's etcd snapshots will stop. For the same schedule, put these settings in keelson.yaml:"}
	add := func(key, value string) {
		if value != "" {
			lines = append(lines, key+": "+strconv.Quote(value))
		}
	}
	add("snapshot-schedule", cmp.Or(value("snapshot-schedule-cron", cron), "0 */12 * * *"))
	add("snapshot-retention", cmp.Or(value("s3-retention", word), value("snapshot-retention", word), "5"))
	if bucket := value("s3-bucket", word); bucket != "" || value("s3-config-secret", word) != "" {
		lines[0] = "k3s's etcd snapshots to S3 will stop. To keep off-site backups, put the bucket's key in s3.env (docs/s3.md), and these settings in keelson.yaml:"
		host, _ := os.Hostname() // it only keeps the sites of one bucket apart
		add("snapshot-dir", "s3://"+path.Join(cmp.Or(bucket, "BUCKET"), value("s3-folder", word), "keelson-"+host))
		server := value("s3-endpoint", word)
		if server != "" && value("s3-insecure", `true|--|;`) != "" {
			server = "http://" + server
		}
		add("snapshot-s3-endpoint", server)
		add("snapshot-s3-region", value("s3-region", word))
		add("snapshot-s3-ca-file", value("s3-endpoint-ca", word))
	}
	return strings.Join(lines, "\n  ")
}

// Growth says how to add a control plane node after the migration.
func (p *Plan) Growth() string {
	if p.Cluster != nil {
		return "To add or replace a control plane node, run keelson join on the new machine: see docs/join.md#add-or-replace-a-node"
	}
	return "A second control plane node must share this data: before you add one, follow docs/kubernetes/" + p.distribution().describe(true).growth
}
