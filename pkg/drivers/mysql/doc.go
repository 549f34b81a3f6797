// Package mysql keeps a log in a MySQL or MariaDB database, which several instances share
// (go-sql-driver). Package internal/storage/sqllog has the algorithm and describes the tables; this
// package has what is specific to MySQL. Table names start with keelson_, and the head is
// row 0 of keelson_log.
//
// This package is not a stable API: see package embed.
//
// # Append
//
// One INSERT compares and appends. Its first row collides with the head, and so becomes an
// update. If position, batch id or guard (the column fence) differ from those that the batch
// was evaluated with, a number overflows, which fails the whole statement. A batch that
// exceeds max_allowed_packet is sent as one transaction of several statements.
//
// Only errors that prove it mean that nothing was done; after all others the outcome is
// unknown. A proxy may send a statement twice, so an Append that is refused checks whether
// the batch after its base is its own.
//
// # Reads
//
// The size of each record has a column, so that a page can be limited without reading
// unwanted values. MySQL has no commit notifications, so instances poll the head (follow.go).
//
// # Galera
//
// In a Galera Cluster every node accepts writes. The cluster puts the writes of all nodes
// into one order, and refuses one of two that changed the same row at the same time
// (1213). Every Append changes the head's row, so only one can follow a head. It is one
// statement, or a transaction whose statements are sent one by one.
//
// A node may lag behind the others. Reads wait for it (wsrep_sync_wait), and an Append
// that it refuses is checked again. All instances should name the nodes in the same
// order, so that they use the same node: locks, and therefore turns, do not span nodes.
//
// # Durability
//
// Nothing is appended unless the server syncs its log with every commit, and also its binary
// log if it has one. A batch survives the loss of the primary only if a replica has it.
// Without a binary log, a commit is visible before it is synced, so a reader makes a commit of
// its own before it returns the batches of others.
//
// settings.go also refuses statement-based replication, a disabled redo log, and a Galera node with
// wsrep_on=OFF, pc.ignore_quorum or pc.ignore_sb. A writable replica only gets a warning, because two primaries
// also replicate from each other.
//
// # Limits
//
//   - Filters go unnoticed on a Galera node without log_bin, and in binlog-do-db=a,keelson, which is a single name. If
//     writable servers replicate from each other, the primary cannot be found.
//   - MariaDB's recovery discards acknowledged writes under init_rpl_role=SLAVE, and before 10.6.19, 10.11.9 and 11.4.3
//     under rpl_semi_sync_slave_enabled. keelson only warns. KILL also ends a semi-synchronous wait there.
//   - On MySQL, telling a semi-synchronous timeout from a shutdown needs a new connection. A refusal that
//     connection_control delays by over 5 s is reported as a timeout.
//   - Large reads need temporary tables. Defragmentation may fail beside a dump, and needs a single writer on Galera. A
//     member that is cut off from its group collects a blocked session a minute per instance.
//   - Of kine's URL parameters, only tls, allowCleartextPasswords and allowNativePasswords apply.
package mysql
