// Package migrate has no code. Its packages move running systems to keelson and back.
//
//	switchover  switches the control plane of a k3s, k0s or kubeadm cluster
//	takeover    moves the data at a kine endpoint, in place
//	tenant      creates, copies and deletes one tenant of a shared server
//
// keelson migrate records in a journal which datastore has the data. Several control plane nodes vote through alarms: switchover/agree.go
// explains why only one datastore can win.
package migrate
