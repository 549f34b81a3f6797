// Package systems builds the servers to compare, starts each as its own process, and
// reads its use of resources from /proc.
//
//	go.etcd.io/etcd/server/v3   test/tools/etcd      ┐
//	github.com/k3s-io/kine      bench/tools/kine     ├─ go build ─▶ process, unix socket
//	keelson                     the checkout, static │
//	floor                       this program itself  ┘
//
// Each system on PostgreSQL gets its own database server. Some have several processes, or
// a proxy that delays the database's answers.
//
// kine has its own module, so that it has exactly the dependencies of its release.
package systems
