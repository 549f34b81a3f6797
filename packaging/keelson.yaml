# keelson's settings. The keys are the names of its flags: man keelson, or keelson --help-all.
# After a change: systemctl restart keelson.

# Where the data is kept. One keelson at a time uses it.
data-dir: /var/lib/keelson

# Where clients connect:  kube-apiserver --etcd-servers=unix:///run/keelson/keelson.sock
# Who can open this socket can read and write everything, Kubernetes' secrets included. That is
# root and the members of this group: usermod -aG keelson USER adds one.
listen-client-urls: unix:///run/keelson/keelson.sock
unix-socket-group: keelson

# For clients on other machines. trusted-ca-file makes them show a certificate; without it,
# anyone who reaches the port can read and write.
#listen-client-urls: unix:///run/keelson/keelson.sock,https://0.0.0.0:2379
#advertise-client-urls: https://keelson.example.com:2379
#cert-file: /etc/keelson/server.crt
#key-file: /etc/keelson/server.key
#trusted-ca-file: /etc/keelson/ca.crt

# /metrics, /health, /livez and /readyz, for this machine only. No keys or values are there.
listen-metrics-urls: http://127.0.0.1:2381

# Writes are refused when the data takes this many bytes (default 2 GiB), until some are deleted.
#quota-backend-bytes: 8589934592

# For an SD card or a slow disk: Kubernetes' lease renewals and Events do not wait for the disk, and
# a power cut can lose the last minute of them. All other writes stay durable.
#lazy-sync: 1m

# Old versions of keys: kube-apiserver removes them itself. For other clients keep, for example,
# one hour of them:
#auto-compaction-retention: 1h

# Keep what compactions remove for a day, so that keelson log and keelson undelete find it. It has
# deleted Secrets, too, and takes up to history-max-bytes (default 512 MiB) in data-dir.
#history-retention: 24h

# A backup every night, in data-dir unless snapshot-dir is set. systemd lets keelson write only to
# its own directories. To use another one, run mkdir /backup, chown keelson: /backup, and
# systemctl edit keelson with the lines [Service] and ReadWritePaths=-/backup.
#snapshot-schedule: "@daily"
#snapshot-retention: 30d
#snapshot-dir: /backup

# A database that several keelsons share, in place of files in data-dir. keelson has to be able to
# read the password: chown root:keelson, chmod 640.
#datastore: postgres://keelson@db.example.com/keelson?sslmode=verify-full&password_file=/etc/keelson/db-password

# debug, info, warn or error
#log-level: info
