// Package remote moves data out of and into a running server with etcd's API: etcd,
// keelson, a proxy in front of one, or kine.
//
// [Fetch] gets the file that Maintenance.Snapshot streams, which has everything. If a
// server does not support this, [Open] reads the keys at one revision, page by page.
// Their revisions are right, but earlier history is missing, and so is the order of
// changes within one transaction. [Sink] writes keys, leases, users and roles into a
// server, which gives them new revisions.
package remote
