// Package base has no code. Its packages are small utilities that know nothing of the log, the store or Kubernetes.
//
//	advice, hints                give an error a cause, a code and a hint; hints words those that name flags or commands
//	jobs, iolock                 run background work, and hold a lock across a network call
//	system, wallclock, memlimit  reach the machine, measure ages by a clock that may be wrong, and divide its memory
//	durable, paced               make files survive a power cut, and write large ones without stalling commits
//	smallfile, listing           read the files that settings name, and find files by a pattern
//	units, userpath              parse sizes, durations and paths as people write them
//	printable, shellquote        print text and commands safely
//	startup, waiting             tell the user why a server or a command makes no progress
//	latency, tracing, outbox     measure operations, trace requests, and deliver log lines without blocking
//	cowtree, share               keep an ordered tree whose copies are free, and divide memory and work among users
//	version                      says which keelson this is
package base
