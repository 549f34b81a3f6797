package root

const longHelp = `keelson serves the etcd v3 API, so kube-apiserver and other etcd clients run
without etcd. It stores data in SQLite, on one server or replicated in a
cluster, or in a PostgreSQL, MySQL or MariaDB database that servers share.`

// commands lists the commands by purpose, which cobra's alphabetical list does not.
const commands = `
Run a server or a cluster:
  status     show the health of a server or cluster
  member     list and remove the members of a cluster
  token      create the secret that the nodes share
  kine       run as a replacement for kine, with its flags and data

Back up, move and repair data:
  reset      set the data aside, and start over with an empty store
  restore    restore a backup, go back to a moment, or rehearse that
  snapshot   save, list and inspect backups
  tenant     create, back up, restore and move the tenants of a shared server
  migrate    move this machine's k3s, k0s or kubeadm cluster to keelson, or back
  join       add, replace, move or recover this machine's node of a cluster
  import     import the data of kine, etcd or another keelson
  export     write the data to a snapshot, a running server or kine
  verify     compare two copies of the data
  check      check the data for damage
  repair     recover a damaged data directory

Inspect and restore Kubernetes objects:
  get, ls    print or list objects, even from a backup
  log, diff  show what changed, when, and which program changed it
  undo       return objects to how they were
  undelete   restore deleted objects
  purge      erase past versions, such as a leaked Secret
  top        show storage usage
  web        browse objects and changes in a web UI
`

// commonFlags are the server's flags that the short help shows.
const commonFlags = `
Common server flags:
  --data-dir=DIRECTORY        where the data is (default ./default.keelson)
  --datastore=URL             use postgres://… or mysql://… instead of SQLite
  --listen-client-urls=URLS   where clients connect (default: only the socket
                              <data-dir>/keelson.sock)
  --continuous-backup=TARGET  ship every change to a directory or s3://…
  --history-retention=TIME    keep old versions for log, undo and undelete
  --config-file=FILE          read settings from a YAML file
`

const firstExample = `  # Serve on a unix socket, and point kube-apiserver at it
  keelson --data-dir=/var/lib/keelson \
    --listen-client-urls=unix:///run/keelson/keelson.sock
  kube-apiserver --etcd-servers=unix:///run/keelson/keelson.sock ...`

const examples = firstExample + `

  # Use it with etcdctl
  keelson
  etcdctl --endpoints=unix://default.keelson/keelson.sock put greeting hello
  etcdctl --endpoints=unix://default.keelson/keelson.sock get --prefix ''

  # Serve other machines, with TLS and client certificates
  keelson --listen-client-urls=https://0.0.0.0:2379 \
    --advertise-client-urls=https://10.0.0.5:2379 \
    --cert-file=server.crt --key-file=server.key \
    --client-cert-auth --trusted-ca-file=ca.crt

  # Join a running cluster; with --cluster-size, new nodes create one
  keelson --listen-peer-urls=https://10.0.0.2:2380 --token-file=token \
    --join=https://10.0.0.1:2380

  # Store the data in PostgreSQL, with the password in PGPASSFILE
  keelson --datastore=postgres://keelson@db.example.com/keelson

  # Take a snapshot every night, and keep it for 30 days
  keelson --data-dir=/var/lib/keelson --snapshot-schedule='30 3 * * *' \
    --snapshot-dir=/backup --snapshot-retention=30d --restore-if-empty

  # Read settings from the environment, or from a file
  KEELSON_DATA_DIR=/var/lib/keelson keelson
  keelson --config-file=/etc/keelson.yaml    # data-dir: /var/lib/keelson`

const shortFooter = `
More help:
  keelson COMMAND --help   explain a command
  keelson --help-all       list all server flags, with more examples
  keelson version          print the version
`

const footer = `
Other:
  -h, --help
        print a summary
  --help-all
        print this text
  --check-config file
        check this file in place of the service's configuration file, and exit
  --print-config
        print the service's configuration file with its generated settings
  --show-secrets
        let --print-config show the database's password and the heartbeat URL
  --version
        print the version

Each flag is also a key of the configuration file and an environment variable,
such as KEELSON_DATA_DIR for --data-dir. Flags override variables, and variables
override the file. Without a file, keelson also reads etcd's variables, such as
ETCD_DATA_DIR.

Every client URL serves /health, /livez, /readyz and /metrics.
`
