// Package storage has no code. Its packages have what the drivers in pkg/drivers share. README.md says when a batch is durable in each
// datastore, and what happens when storage fails.
//
//	driver, registry          the contract of a datastore, and the list of all datastores
//	sqllog, libpq             the log in a database that several instances share, and PostgreSQL's URLs
//	mysqltls                  when a connection to MySQL needs TLS
//	datadir, layout, etcddir  a data directory, its files, and its likeness to that of etcd
//	writebehind, sqlitefile   the journal and lazy sync, and SQLite's files
//	space, defrag             full disks and free space
//	check, repair             finding damage, and recovering from it
//	objstore, s3config        directories and buckets, for backups and the witness
//
// Everything in a data directory has a row in layout/table.go: its owner, what it means if it is unreadable, and its fate under a restore,
// a reset, a rejoin and a safety copy. The code takes its lists of files from that table.
package storage
