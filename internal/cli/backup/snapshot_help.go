package backup

const snapshotHelp = `Snapshots are files in etcd's format. keelson, etcdctl and etcdutl all write and read
them, so each can restore the others' backups, with all keys, revisions, versions and
leases, and the history since the last compaction.`

const snapshotExamples = `  # Back up a running server, and inspect the backup
  keelson snapshot save /backup/keelson.db \
    --endpoints=unix:///run/keelson/keelson.sock
  keelson snapshot status /backup/keelson.db -w table

  # List the server's backups, and restore one
  keelson snapshot list
  keelson restore /backup/keelson.db`

const saveHelp = `Save writes a snapshot of a running server, keelson or etcd, to FILE. With --data-dir,
--datastore, --config-file or --offline it reads keelson's data without a server; then no
server may use the data directory.

FILE appears only once it is complete, synced to disk and verified by checksum. Until
then its name has the suffix .part- and a number; a save that was killed leaves such a
file. An existing FILE is replaced only with --force. A SQLite database is never replaced.`

const saveExamples = `  # From the server on this machine
  keelson snapshot save backup.db

  # With TLS, using etcdctl's flags
  keelson snapshot save backup.db --endpoints=https://10.0.0.5:2379 \
    --cacert=ca.crt --cert=client.crt --key=client.key

  # Without a server
  keelson snapshot save backup.db --data-dir=/var/lib/keelson
  KEELSON_DATASTORE=postgres://keelson@db/keelson \
    keelson snapshot save backup.db --offline`

const restoreHelp = `This is the counterpart of etcdutl snapshot restore. To restore a server, prefer keelson
restore, which finds the backup and needs no flags.

Restore writes the data of FILE into keelson's datastore. FILE is a snapshot from
keelson, etcdctl or etcdutl, or etcd's db file. Restore checks everything that it reads.
If it rejects FILE, it changes nothing. If a restore with --force is interrupted, the old
data may be gone already: run it again.

FILE may be s3://bucket/prefix/name. The AWS variables supply the credentials and the
endpoint (AWS_ENDPOINT_URL_S3), unless the server's configuration sets one.

FILE may also be a directory or an S3 prefix. From a continuous backup, restore takes the
newest state, or the one that --at or --revision selects, and always raises the revision.
From scheduled snapshots, it takes the newest one.

Select the target as for the server: with --data-dir, --datastore, --config-file, or the
server's variables. Existing data is replaced only with --force, which first saves it as
before-restore-REVISION.db. A data directory that a server uses is never replaced.

The restored data has the keys, versions and leases of the snapshot. Leases restart with
their full TTL. If the data is Kubernetes', restore raises the revision and marks it as
compacted, so that kube-apiserver and its clients list everything again. All nodes of a
cluster get the same revision. --bump-revision=0 keeps the snapshot's revisions, which is
the default for other data, as in etcdutl.`

const restoreExamples = `  # Into a new data directory
  keelson snapshot restore backup.db --data-dir=/var/lib/keelson

  # From the files of a stopped etcd
  keelson snapshot restore /var/lib/etcd --skip-hash-check \
    --data-dir=/var/lib/keelson

  # Into PostgreSQL
  KEELSON_DATASTORE=postgres://keelson@db/keelson \
    keelson snapshot restore backup.db

  # Check whether a backup is complete, and show its size
  keelson snapshot restore backup.db --dry-run

  # A new cluster: run this on every node, each with its own --name
  keelson snapshot restore backup.db --name=a --data-dir=/var/lib/keelson \
    --initial-cluster=a=https://a:2380,b=https://b:2380,c=https://c:2380`

const statusHelp = `Status reads all of FILE and summarizes it. Hash, revision, total keys, total size
and version are the values that etcdutl prints. After etcdutl's --bump-revision, etcdutl
counts one more key. The hash depends only on the content, not on who wrote the file.
Status also verifies the checksum at the end of the file.

For the directory or S3 prefix of a continuous backup, status lists the timelines and the
window that each can restore. It looks for missing objects, and reads the log after the newest
full copy; restore --dry-run also checks the content.`

const statusExamples = `  keelson snapshot status backup.db
  keelson snapshot status backup.db -w json`

const listHelp = `List shows the scheduled snapshots and the continuous backup in a directory or an
S3 prefix. Without LOCATION, it finds the server's backups as keelson restore does.

With --recursive, it prints one line for each site in a bucket or directory, and downloads
no data. A site is overdue an hour after a missed snapshot, or after an hour without an
upload to its continuous backup. The exit code is 1 if any site is overdue or unreadable.`

const resetHelp = `Reset replaces a server's data with an empty store. Use it after k3s-uninstall.sh,
kubeadm reset or k0s reset, which leave keelson's data alone. It shows its plan and asks,
keeps a copy of the data, and prints how to undo the reset.

The old backups stay, but only keelson restore SOURCE restores them.

It uses the settings of the installed service. For any other server, pass its
--config-file, or all the flags or variables that it runs with. First stop keelson on every
machine. In a cluster, reset one node; the command then prints what to run on the others.`

const recoveryHelp = `Restore replaces a server's data with its best backup: the continuous backup or a
scheduled snapshot, whichever is newer. It verifies the backup, shows what would be lost,
and asks. It keeps a copy of the old data, raises the revision, and prints the next steps.
If it is interrupted, run it again.

It uses the settings of the installed service. For any other server, pass its
--config-file, or all the flags or variables that it runs with. SOURCE selects another
backup: a snapshot, a directory or an s3:// URL. keelson snapshot list shows the choices.

First stop kube-apiserver and keelson on every machine. In a cluster, restore one node;
the command then prints what to run on the others. To get back only some deleted objects,
use keelson undelete instead.

A rehearsal with --dry-run or --to is safe while the server runs.`

const recoveryExamples = `  # Rehearse: verify the backup, or restore it into another directory
  keelson restore --dry-run
  keelson restore --to=/var/tmp/rehearsal

  # Recover from a dead disk or a lost database
  keelson restore

  # Go back to 20 minutes ago
  keelson restore --at=20m

  # For a server that runs with flags
  keelson restore --data-dir=/srv/keelson --continuous-backup=s3://backups/a`
