// Package simulation tests the code that joins, retires, restores and recovers servers. It has only tests.
//
// Whole keelson processes run in one testing/synctest bubble, through root.Run: the service and the operator's commands, with
// SQLite, Raft, TLS and a bucket. Only the machines are simulated (system.Host), and the clock.
//
//	plan        a site and a list of incidents, from a seed         simulation_test.go
//	incidents   faults and procedures, which may overlap            incidents_test.go
//	            those with their own checks, by subject             {members,lineage,purge,alarms,snapshots,policy,witness}_test.go
//	operator    follows the printed advice until all is well        operator_test.go
//	clients     write, watch, hold locks and register Nodes         clients_test.go
//	rules       what must hold afterwards                           rules_test.go
//
// To add an incident, write a function in incidents_test.go, and give it a row in the table there. To keep a case as a
// regression test, add its plan to regressions_test.go. Faults that are still open are listed in known_test.go: remove an entry
// with its fix.
//
// A failure prints the fewest incidents that still fail, with the operator's steps, and a command that plays them again.
// Goroutines are not scheduled by the seed, so a repeat can take another course. These variables change a run:
//
//	KEELSON_SEED=n         the first seed, or "new"
//	KEELSON_INCIDENTS=n    how many incidents to play
//	KEELSON_PLAN=text      only this plan, in the form that a failure prints
//	KEELSON_LOGS=dir       where to keep the machines' files and the servers' logs
//
// Limits: machines have no DNS names and one clock. Their files are real, so a killed machine keeps what it has not synced, and
// a clone has other paths than its original. Power cuts, databases, systemd, old releases and slow disks have their own suites.
package simulation
