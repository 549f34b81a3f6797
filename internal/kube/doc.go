// Package kube has no code. Its packages know Kubernetes' objects. Except for kubemeta, they run in commands, and not in the server.
//
//	object, manifest  decode stored objects, and turn them into manifests
//	query, change     read objects from the history, and compare their versions
//	model             has the facts about Kubernetes, with one row for each kind
//	gitops, helm      know how tools track objects, with one row for each known controller
//	cascade           says what went with a deletion, for log, undo and undelete
//	undo, undelete    plan the way back to an earlier state
//	apply, client     talk to kube-apiserver
//	decodecheck       predicts whether kube-apiserver can read the objects
//	kubemeta          reads single facts in the server, for the history and for lazy sync
//	nested            reads fields of decoded JSON
//
// An undo passes through these packages:
//
//	activity/writers     judges whether a field manager is a person, a pipeline or a controller
//	activity/audit       matches writes with the users in kube-apiserver's audit log
//	activity/operations  groups the writes by the command that made them
//	undo                 reads the changes, gets a plan from undo/decide, and applies it through kube-apiserver
package kube
