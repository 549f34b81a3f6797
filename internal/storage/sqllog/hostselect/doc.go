// Package hostselect decides which host of a database URL new connections use. An old primary
// that comes back, or a Galera node that runs alone, accepts writes although another host has
// newer data. So each new connection waits for a round (round.go) that compares all hosts:
//
//	observe  probe.go     connect to all hosts at once, and read their heads
//	         relation.go  compare the logs of two hosts, if a rule asks for that
//	decide   decide.go    pure rules for a starting server, a running server and a reader
//	explain  explain.go   the wording of refusals and warnings
//
// # Rules
//
// An instance uses the writable host with the newest data. A host's switch count rises when an instance
// switches to it. Interrupted writes also raise the count, so it can mislead a starting instance.
//
//   - If the hosts have the same writes, no instance starts on a host, or switches to it, while more instances
//     use another. If no instance runs, the first host in the URL wins, even an old primary.
//   - If two writable hosts have diverged, a running instance stays with the writes that it has seen. A
//     starting instance needs a host with the higher switch count and at least as many writes, or it does not
//     start.
//   - If a host with more writes has compacted the last write that an instance saw, the instance does not leave
//     a writable host for it. An instance that is starting, or whose host is down, assumes that the hosts have
//     not diverged.
//   - If a read-only host has writes that the writable host lacks, an instance that saw those writes fails
//     requests. A new instance starts only if the hosts have diverged, and the writable host has at least as
//     many writes or a higher switch count.
//   - If a host was restored or had a revision jump, and lacks writes of another host, a running instance keeps
//     a reachable host with all the writes that it has seen. A starting instance uses the restored host only if
//     its switch count is higher. If instances have ever switched to the other host, the restored host must
//     also have at least as many writes.
//   - If a host is starting, stopping or out of connections, it may have the newest data. No instance starts or
//     declares writes lost.
//   - If a host returns another error, such as a refused login, no writes are declared lost. A starting
//     instance uses the best remaining host.
//   - If a host does not respond, an instance waits for the connect timeout at startup and before it declares
//     writes lost. Otherwise it waits for slowWait, or longer for its current host if that host is usually
//     slow. The probe continues in the background until the connect timeout, and the hosts are then compared
//     again.
//
// An instance waits at least failbackDelay for its host before it switches to a host that lacks writes.
//
// # Limits
//
// An instance does not wait for a recovering primary with hot_standby=off, and gives up on a name whose first
// address does not answer within the connect timeout. After a mistaken promotion, both hosts have recent
// reports from instances, which can prevent a start for about 20 s.
package hostselect
