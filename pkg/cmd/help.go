package cmd

const longHelp = `Keelson serves the etcd v3 API, so kube-apiserver and every other etcd client run
without etcd. It keeps data in SQLite, for one server or for a cluster that replicates
it over Raft; or in a PostgreSQL, MySQL or MariaDB database that several servers share.

Without flags it keeps its data in ./default.keelson, and serves on a unix socket in
that directory and on http://127.0.0.1:2379. Flags have etcd's names.`

const examples = `  # Serve on a unix socket only and point a kube-apiserver at it
  keelson --data-dir=/var/lib/keelson --listen-client-urls=unix:///run/keelson/keelson.sock
  kube-apiserver --etcd-servers=unix:///run/keelson/keelson.sock ...

  # Use it with etcdctl
  keelson
  etcdctl --endpoints=http://127.0.0.1:2379 put greeting hello
  etcdctl --endpoints=http://127.0.0.1:2379 get --prefix ''

  # Serve other machines, with TLS and client certificates
  keelson --listen-client-urls=https://0.0.0.0:2379 \
    --advertise-client-urls=https://10.0.0.5:2379 \
    --cert-file=server.crt --key-file=server.key \
    --client-cert-auth --trusted-ca-file=ca.crt

  # A node of a new cluster; the same on the others, with their own name and URLs
  keelson --name=a --data-dir=/var/lib/keelson \
    --listen-client-urls=https://10.0.0.1:2379 --advertise-client-urls=https://10.0.0.1:2379 \
    --cert-file=a.crt --key-file=a.key --client-cert-auth --trusted-ca-file=ca.crt \
    --peer-cert-file=a-peer.crt --peer-key-file=a-peer.key --peer-trusted-ca-file=peer-ca.crt \
    --initial-cluster=a=https://10.0.0.1:2380,b=https://10.0.0.2:2380,c=https://10.0.0.3:2380

  # In PostgreSQL; the password is in a file (PGPASSFILE), or in the URL in KEELSON_DATASTORE
  keelson --datastore=postgres://keelson@db.example.com/keelson

  # A backup every night, kept for 30 days
  keelson --data-dir=/var/lib/keelson \
    --snapshot-schedule='30 3 * * *' --snapshot-dir=/backup --snapshot-retention=30d

  # Settings from the environment, or from a file
  KEELSON_DATA_DIR=/var/lib/keelson keelson
  keelson --config-file=/etc/keelson.yaml    # data-dir: /var/lib/keelson`

const footer = `
Other:
  -h, --help      print this text
      --version   print the version

Every flag is also an environment variable, such as KEELSON_DATA_DIR for --data-dir,
and a key of the configuration file. Without such a file, etcd's variables are read,
too, such as ETCD_DATA_DIR. A flag overrides KEELSON_…, which overrides ETCD_… and the
file.

Every client URL serves GET /health, /livez and /readyz, and metrics at GET /metrics.
`

// commands is the list of commands in the help of keelson itself.
const commands = `
Commands:
  keelson                         serve (with the flags below)
  keelson snapshot save FILE      save a snapshot, in etcd's format
  keelson snapshot status FILE    show what is in a snapshot
  keelson snapshot restore FILE   restore a snapshot into keelson's data
  keelson import                  import the data of kine, etcd or another keelson
  keelson export                  write the data to a snapshot, or into an etcd
  keelson verify PLACE PLACE      compare the data of two places
  keelson check                   check all data for damage
  keelson repair                  recover a damaged data directory
  keelson get TYPE/NAME           print objects without an API server, also from a backup
  keelson ls                      list all objects of a namespace, or keys
  keelson log                     print what was changed, when, and by which program
  keelson diff                    compare objects at two revisions or times, or in two places
  keelson undelete TYPE/NAME      print what was deleted, as manifests for kubectl create
  keelson top                     show what fills the store, and which programs write how much
  keelson web                     show all of this as a page in a browser
  keelson version                 print the version

keelson COMMAND --help explains each of them.
`

const snapshotHelp = `Snapshots are files in etcd's format. keelson, etcdctl and etcdutl all write and read
them, so each can restore the others' backups, with all keys, revisions, versions and
leases, and the history since the last compaction.`

const snapshotExamples = `  # A backup of a running server, and what is in it
  keelson snapshot save /backup/keelson.db --endpoints=unix:///run/keelson/keelson.sock
  keelson snapshot status /backup/keelson.db -w table

  # Restore it into a new data directory, and start on that
  keelson snapshot restore /backup/keelson.db --data-dir=/var/lib/keelson
  keelson --data-dir=/var/lib/keelson`

const saveHelp = `Save writes a snapshot of a running server, keelson or etcd, to FILE. With --data-dir,
--datastore, --config-file or --offline it reads keelson's data without a server; then no
server may use the data directory.

FILE appears when it is complete, synced to disk, and its checksum is verified. Until
then its name has the suffix .part- and a number; a save that was killed leaves such a
file. An existing FILE is replaced only with --force, and a SQLite database never.`

const saveExamples = `  # From the server on this machine
  keelson snapshot save backup.db

  # With TLS, as etcdctl
  keelson snapshot save backup.db --endpoints=https://10.0.0.5:2379 \
    --cacert=ca.crt --cert=client.crt --key=client.key

  # Without a server
  keelson snapshot save backup.db --data-dir=/var/lib/keelson
  KEELSON_DATASTORE=postgres://keelson@db/keelson keelson snapshot save backup.db --offline`

const restoreHelp = `Restore writes the data of FILE into keelson's datastore. FILE is a snapshot from
keelson, etcdctl or etcdutl, or etcd's db file. Restore checks everything that it reads.
It restores all data, or changes nothing.

FILE may be s3://bucket/prefix/name. The AWS variables supply the credentials and the
endpoint (AWS_ENDPOINT_URL_S3).

Name the target as for the server: with --data-dir, --datastore, --config-file, or the
server's variables. Existing data is replaced only with --force, and a data directory
that a server uses is never replaced.

The restored data has the keys, revisions, versions, leases and compact revision of the
snapshot. Leases start again with their full time. Some clients, such as those of a
kube-apiserver, may have seen later revisions; they would miss new events with the same
revisions. Use --bump-revision and --mark-compacted to make them list again.`

const restoreExamples = `  # Into a new data directory; clients of kube-apiserver list again
  keelson snapshot restore backup.db --data-dir=/var/lib/keelson \
    --bump-revision=1000000000 --mark-compacted

  # From the files of a stopped etcd
  keelson snapshot restore /var/lib/etcd --skip-hash-check \
    --data-dir=/var/lib/keelson

  # Into PostgreSQL
  KEELSON_DATASTORE=postgres://keelson@db/keelson keelson snapshot restore backup.db

  # Check whether a backup is complete, and how much it has
  keelson snapshot restore backup.db --dry-run

  # A new cluster: the same on every node, each with its own --name
  keelson snapshot restore backup.db --name=a --data-dir=/var/lib/keelson \
    --initial-cluster=a=https://10.0.0.1:2380,b=https://10.0.0.2:2380,c=https://10.0.0.3:2380`

const statusHelp = `Status reads all of FILE and shows what is in it. Hash, revision, total keys, total size
and version are the values that etcdutl prints. After etcdutl's --bump-revision, etcdutl
counts one more key. The hash depends only on the content, not on who wrote the file.
Status also verifies the checksum at the end of the file.`

const statusExamples = `  keelson snapshot status backup.db
  keelson snapshot status backup.db -w json`
