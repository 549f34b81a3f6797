# keelson's settings. Each key is the name of a flag: see man keelson, or keelson --help-all.
# To apply a change, run systemctl restart keelson. To check the result, run keelson status.

data-dir: /var/lib/keelson

# Start kube-apiserver with --etcd-servers=unix:///run/keelson/keelson.sock.
# root and the group keelson can read and write all data through this socket, including Secrets.
listen-client-urls: unix:///run/keelson/keelson.sock
unix-socket-group: keelson

# Metrics and health checks. This port serves no keys or values.
listen-metrics-urls: http://127.0.0.1:2381

# Compact before a noisy controller's old versions fill the quota or the disk, instead of refusing writes.
compact-early: true

# Keep deleted and changed objects for keelson undelete and keelson log, in at most 512 MiB.
# This includes deleted Secrets. 0 deletes the history.
history-retention: 24h

# Take a snapshot every night, and keep the last seven. To survive a dead disk, set snapshot-dir to
# s3://bucket/prefix, or to a directory under /mnt that the user keelson owns. Under systemd, put
# AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY into s3.env, beside this file.
snapshot-schedule: "@daily"
snapshot-dir: /var/backups/keelson
# If the data is lost, restore this machine's newest backup at the next start. On a replacement
# machine, run keelson restore. To start over, run keelson reset.
restore-if-empty: true
restore-origin: own

# Also back up every change within about a second, so that you can restore any moment of the last week.
#continuous-backup: /mnt/backup/keelson

# For an SD card or a slow disk: lease renewals and Events do not wait for the disk, and a power cut
# can lose the last minute of them. All other writes stay durable.
#lazy-sync: 1m

# To serve clients on other machines, append ,https://0.0.0.0:2379 to listen-client-urls above, and set these.
# trusted-ca-file requires a client certificate; without it, anyone who can reach the port has full access.
# With client-cert-auth, that certificate also names the client's user, once you turn authentication on.
#advertise-client-urls: https://keelson.example.com:2379
#cert-file: /etc/keelson/server.crt
#key-file: /etc/keelson/server.key
#trusted-ca-file: /etc/keelson/ca.crt
#client-cert-auth: true

# Store the data in a database that several servers can share. Give the password file the owner
# keelson and the mode 600.
#datastore: postgres://keelson@db.example.com/keelson?sslmode=verify-full&password_file=/etc/keelson/db-password

# Writes are refused when the current keys reach this size. The default is 2 GiB.
#quota-backend-bytes: 8589934592

# Compact old versions of keys. kube-apiserver does this itself, so only other clients need it.
#auto-compaction-retention: 1h

# debug, info, warn or error
#log-level: info
