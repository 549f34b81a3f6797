// Package health answers "is everything all right?" for keelson status, keelson member and
// the web page.
//
//	command ── probe ──▶ Reporter ── peer port, or the shared database ──▶ the other servers
//	           Judge ◀── facts
//
// Servers report facts, and the client judges them. So a server of an older release, whose
// facts come from etcd's API and its metrics, is judged by the same rules.
//
// To add a finding, see codes.go. Package probe asks servers for their facts, and package ping sends the heartbeat.
//
// Invariant: the verdict is OK only if every server has reported in full.
//
// # Limits
//
//   - An instance counts as down after 10 s without a report. A database limit that fails only large writes is missed
//     once a small write succeeds, and refused responses are not reported.
//   - Instances are not compared if their digest is from before the last compaction, and no server is compared with the table.
//   - Host names that a certificate already lacked at startup are not noticed, nor is a witness bucket on a node's own
//     machine if it is behind a proxy or in a container.
package health
