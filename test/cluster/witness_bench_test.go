package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// benchCluster has default timing and no proxies, so a node that has exited refuses connections.
type benchCluster []*node

func startBenchCluster(b *testing.B, size int) (c benchCluster) {
	members := clustertest.NewMembers(harness.TempDir(b), []string{"n0", "n1", "n2"}[:size]...)
	for i, s := range harness.NewNodes(b, members, "--witness", harness.TempDir(b)) {
		c = append(c, &node{Server: s, name: members[i].Name, client: faults.NewClient(b, s.Endpoint)})
	}
	return clustertest.Start(c...)
}

// healthy waits until any node may fail, and returns the leader and a follower.
func (c benchCluster) healthy(b *testing.B) (leader, follower *node) {
	leader, follower = clustertest.Leader(b, c, func(x *node) bool {
		return x.leads(b.Context()) && !slices.ContainsFunc(c, func(x *node) bool { return !x.serves(b.Context()) })
	})
	if len(c) == 2 {
		harness.AwaitFailover(b, c[0].Server, c[1].Server)
	}
	return leader, follower
}

// BenchmarkWitness compares two nodes and a witness in a directory with three nodes.
func BenchmarkWitness(b *testing.B) {
	for _, size := range []int{2, 3} {
		for _, down := range []bool{false, true} {
			b.Run(fmt.Sprintf("writes/nodes=%d/one-down=%v", size, down), func(b *testing.B) { benchWrites(b, size, down) })
		}
	}
	for _, end := range []struct {
		name   string
		signal syscall.Signal
	}{{"stop", syscall.SIGTERM}, {"crash", syscall.SIGKILL}, {"silence", syscall.SIGSTOP}} {
		for _, size := range []int{2, 3} {
			b.Run(fmt.Sprintf("failover/%s/nodes=%d", end.name, size), func(b *testing.B) { benchFailover(b, size, end.signal) })
		}
	}
}

// benchWrites measures puts of 1 KiB by 200 clients of the leader.
func benchWrites(b *testing.B, size int, down bool) {
	leader, follower := startBenchCluster(b, size).healthy(b)
	if down {
		follower.Kill()
	}
	faults.Serves(b, leader.Server, leader.client, leader.name, "the start")
	var puts atomic.Int64
	value, began := strings.Repeat("v", 1<<10), time.Now()
	var writing sync.WaitGroup
	for i := range 200 {
		writing.Go(func() {
			for time.Since(began) < time.Duration(b.N)*time.Second {
				if _, err := leader.client.Put(b.Context(), fmt.Sprint("k", i), value); err == nil {
					puts.Add(1)
				}
			}
		})
	}
	writing.Wait()
	b.ReportMetric(float64(puts.Load())/time.Since(began).Seconds(), "writes/s")
	b.ReportMetric(0, "ns/op")
}

// benchFailover measures the longest time without a write through a follower while the leader is lost.
func benchFailover(b *testing.B, size int, signal syscall.Signal) {
	c := startBenchCluster(b, size)
	var gaps []time.Duration
	for range b.N {
		leader, follower := c.healthy(b)
		var longest time.Duration
		last := time.Now()
		faults.Signal(b, leader.Server, signal)
		for after := 0; after < 50; {
			ctx, cancel := context.WithTimeout(b.Context(), 100*time.Millisecond)
			if _, err := follower.client.Put(ctx, "k", ""); err == nil {
				longest, last = max(longest, time.Since(last)), time.Now()
				if leader.ends() || signal == syscall.SIGSTOP {
					after++
				}
			} else if time.Since(last) > faults.Patience {
				b.Fatalf("no failover: %v", err)
			}
			cancel()
		}
		gaps = append(gaps, longest)
		leader.Restart()
	}
	slices.Sort(gaps)
	b.ReportMetric(float64(gaps[len(gaps)/2].Milliseconds()), "median-ms")
	b.ReportMetric(float64(gaps[len(gaps)-1].Milliseconds()), "longest-ms")
	b.ReportMetric(0, "ns/op")
}
