// Package continuous ships the log to a bucket, and reads it back. FORMAT.md describes the
// stored objects, and docs/continuous-backup.md is the manual.
//
//	store ─▶ Tap (recent batches) ─▶ Shipper ─▶ log objects ─▶ keeper: merges, removes, proves
//	  └────────── ExportLive ──────▶ keeper ──▶ full copies
//
// A timeline is one unbroken chain of batches. Any of its full copies, plus the chain after that
// copy's position, gives a later state. Restored data, data that has diverged from the chain, and
// a gap each begin a new timeline.
//
// Objects are created conditionally and never replaced. A server claims the next writer number
// before it ships, and looks for a later one after each upload. Claims are never deleted.
// decide has the rules for whether a server continues a timeline, begins one, or stays out.
// takeover.go keeps it from displacing a running writer.
//
// Invariant: an object is deleted only after its replacement is stored, and a full copy is
// deleted before the chain that follows it. So every prefix of the steps leaves a valid backup.
package continuous
