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
  keelson undelete TYPE/NAME      restore what was deleted, or print it as manifests
  keelson top                     show what fills the store, and which programs write how much
  keelson web                     show all of this as a page in a browser
  keelson version                 print the version

keelson COMMAND --help explains each of them.
`
