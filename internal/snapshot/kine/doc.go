// Package kine reads the data that kine has kept for a Kubernetes cluster: in an SQLite
// file of k3s, in PostgreSQL, or in MySQL and MariaDB.
//
// # The table
//
// Each row is a version of a key, and its id is the revision. So revisions stay the same,
// and resource versions that clients have seen keep their meaning.
//
//	id   name             created deleted create_revision prev_revision lease value
//	 1   compact_rev_key     1       0          0               7         0          kine's own: compacted up to 7
//	 8   /registry/a         0       0          5               6         0    …     the fourth version, two of which are left
//	 9   gap-9               0       1          0               0         0          nothing: an insert that failed
//	10   /registry/e         1       0          0               0        60    …     created, vanishes after 60 s
//	11   /registry/a         0       1          0               8         0          deleted
//
// Differences to etcd, and how this package handles them:
//
//   - A revision has only one change, so every sub-revision is 0. If a row is missing or
//     only fills a gap, its revision was never used.
//   - Compaction removes the same versions as etcd's. An interrupted or old compaction
//     may have left more rows, which are ignored: at or below the compact revision, only
//     the newest version of each key counts, unless it is a deletion below that revision.
//   - The table does not have the versions of keys, so they are counted. The count begins
//     with 1 if the row of the creation exists, and with 2 if it does not. So version 1
//     always means a creation, and the same table always gives the same versions.
//   - A lease is the number of seconds that a key lives after it was written. It becomes
//     a lease with this number as its id and its TTL, which up to 500 keys share. Further
//     keys get further leases with that TTL. They vanish about this long after the import, as
//     they would after a start of kine.
//   - kube-apiserver's compact_rev_key is stored under another name, with its version in
//     its value. It gets both back. kine's own row with that name is left out.
package kine
