package apiserver

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
)

// BenchmarkBackend compares the CPU time of keelson with etcd's below a real
// kube-apiserver. It reports the median ratio for each phase of backendTimes.
func BenchmarkBackend(b *testing.B) {
	ratios := map[string][]float64{}
	for b.Loop() {
		etcd, keelson := backendTimes(b, harness.Etcd), backendTimes(b, harness.Keelson)
		b.Logf("etcd %v, keelson %v", etcd, keelson)
		for phase := range etcd {
			ratios[phase] = append(ratios[phase], float64(keelson[phase])/float64(etcd[phase]))
		}
	}
	for phase, all := range ratios {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], phase+"/etcd")
	}
}

// backendTimes returns the CPU time of a backend, by phase:
//
//	join     100 nodes and 3,000 pods are created, as fast as possible
//	report   for 10 s, each node reports once a second: the writes of 1,000 kubelets
//	restart  the kube-apiserver starts again, and lists everything
func backendTimes(b *testing.B, backend harness.Backend) map[string]time.Duration {
	c := startCluster(b, backend, "--disable-admission-plugins=ServiceAccount")
	ns := c.namespace(b, "nodes")
	nodes := make([]*smallNode, 100)
	for i := range nodes {
		nodes[i] = &smallNode{cluster: c, ns: ns, name: fmt.Sprintf("node-%03d", i)}
	}
	times := map[string]time.Duration{}
	measure := func(phase string, work func(*errgroup.Group)) {
		var group errgroup.Group
		before := cpuTime(b, c.backend.PID())
		work(&group)
		testaid.Must(b, group.Wait())
		times[phase] = (cpuTime(b, c.backend.PID()) - before).Round(time.Millisecond)
		times["all"] += times[phase]
	}
	measure("join", func(group *errgroup.Group) {
		for _, n := range nodes {
			group.Go(n.join)
		}
	})
	measure("report", func(group *errgroup.Group) {
		pace := time.NewTicker(time.Second / time.Duration(len(nodes)))
		defer pace.Stop()
		for round := range 10 {
			for _, n := range nodes {
				<-pace.C
				group.Go(func() error { return n.report(round) })
			}
			testaid.Must(b, group.Wait())
		}
	})
	measure("restart", func(*errgroup.Group) {
		c.api.Kill()
		c.startAPI()
	})
	c.api.Kill()
	c.backend.Kill()
	return times
}

// cpuTime returns what a process has used.
func cpuTime(t testing.TB, pid int) time.Duration {
	t.Helper()
	var spent unix.Timespec
	testaid.Must(t, unix.ClockGettime(int32(^pid<<3|2), &spent)) // clock_getcpuclockid(3)
	return time.Duration(spent.Nano())
}
