// Package clustertest defines the clusters of all tests: where the members are, how they start together, and who leads.
//
// A Node runs one member. embedtest runs it in the test's process. clitest and test/harness run it as a program:
// the test binary, or a built keelson or etcd. This package imports only the standard library, as test/harness does.
package clustertest

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

// Member has the name, the directory and the addresses of a node.
type Member struct{ Name, DataDir, ClientURL, PeerURL string }

// NewMember places a member in dir. Member n1 has the directory n1 and the sockets c1 and p1; member a has a, ca and pa.
func NewMember(dir, name string) Member {
	id := cmp.Or(strings.TrimLeftFunc(name, unicode.IsLetter), name)
	return Member{Name: name, DataDir: filepath.Join(dir, name), ClientURL: "unix://" + dir + "/c" + id, PeerURL: "unix://" + dir + "/p" + id}
}

// Members are the members of one cluster.
type Members []Member

// NewMembers places all members in dir.
func NewMembers(dir string, names ...string) (all Members) {
	for _, name := range names {
		all = append(all, NewMember(dir, name))
	}
	return all
}

// UseTLS changes the peer URLs to unixs.
func (all Members) UseTLS() {
	for i := range all {
		all[i].PeerURL = strings.Replace(all[i].PeerURL, "unix:", "unixs:", 1)
	}
}

// InitialCluster returns the value of --initial-cluster.
func (all Members) InitialCluster() string {
	var urls []string
	for _, m := range all {
		urls = append(urls, m.Name+"="+m.PeerURL)
	}
	return strings.Join(urls, ",")
}

// Flags returns the flags that make a program, or a restored directory, the member with this name.
func (all Members) Flags(name string) []string {
	return []string{"--name", name, "--initial-cluster", all.InitialCluster()}
}

// Node runs a member, at the latest until its test ends. Its methods fail the test, so only the test's goroutine may call them.
type Node interface {
	// Start starts the member, or restarts it on its data. It does not wait for a leader.
	Start()
	// AwaitReady waits until the member serves clients.
	AwaitReady()
}

// Start starts nodes together, because none is ready before a majority runs, and waits until all serve.
func Start[N Node](nodes ...N) []N {
	for _, n := range nodes {
		n.Start()
	}
	for _, n := range nodes {
		n.AwaitReady()
	}
	return nodes
}

// Leader waits until one of the nodes leads, and returns it and the next node.
func Leader[N any](t testing.TB, nodes []N, leads func(N) bool) (leader, follower N) {
	t.Helper()
	for deadline := time.Now().Add(launch.Patience); ; time.Sleep(10 * time.Millisecond) {
		if i := slices.IndexFunc(nodes, leads); i >= 0 {
			return nodes[i], nodes[(i+1)%len(nodes)]
		}
		if t.Failed() || time.Now().After(deadline) { // after a failure, a node may have crashed
			t.Fatal("gave up waiting for a leader")
		}
	}
}
