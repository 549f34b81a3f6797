// Package harness builds the programs that the tests run, and starts them.
//
// The tests do not link etcd, Kubernetes or keelson. `go build` builds every program in
// the module that requires it, and each runs as its own process. So the tests see what a
// user sees, and the modules' dependencies cannot mix.
//
//	test/tools/etcd  ──go build──▶ etcd, etcdctl, …   ┐
//	test/apiserver   ──go build──▶ kube-apiserver, …  ├─▶ $KEELSON_CACHE/bin
//	the checkout     ──go build──▶ keelson            ┘
//
// This module is not part of keelson's Go API, which is pkg. It builds programs only inside a checkout, so its
// go.mod finds keelson's test fixtures through a replace directive.
//
// Environment:
//
//	KEELSON_CACHE           where built programs are kept (default $HOME/.cache/keelson)
//	KEELSON_BINARY          a keelson to test instead of the checkout's
//	KEELSON_RACE            if not empty, keelson is built with the race detector
//	KEELSON_TEST_BACKEND    etcd or keelson: test only that one (default both)
//	KEELSON_TEST_DATASTORE  sqlite, memory, postgres, mysql or cluster: where keelson's data is (default sqlite)
//	KEELSON_POSTGRES_BIN    the directory of initdb and postgres, if they are not found
package harness
