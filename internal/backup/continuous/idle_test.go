package continuous

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/lazy"
	"github.com/keelson-io/keelson/internal/testaid"
)

// The writes of an idle Kubernetes with one node, for an hour of simulated time.
func TestRequestsOfIdleCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, newMemBucket(), "a")
		s.Tap.limit, s.Interval, s.LazyInterval = 16<<20, time.Second, time.Minute
		finish, done := make(chan struct{}), make(chan bool)
		go func() { done <- s.Shipper.Run(t.Context(), finish) }()
		put := func(key string) {
			_, err := s.Store.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: make([]byte, 512)})
			testaid.Must(t, err)
		}
		registry := prometheus.NewRegistry()
		registry.MustRegister(s.Metrics.requests)
		requests := func() float64 {
			families, err := registry.Gather()
			testaid.Must(t, err)
			return families[0].GetMetric()[0].GetCounter().GetValue()
		}
		put("/registry/minions/node")
		tick := time.NewTicker(2 * time.Second)
		<-tick.C
		before := requests()
		for second := int64(2); second <= 3600; second += 2 {
			<-tick.C
			for leader := range 3 {
				put(fmt.Sprint("/registry/leases/kube-system/", leader))
			}
			if second%10 == 0 {
				_, err := s.Store.LeaseGrant(t.Context(), second, 15)
				testaid.Must(t, err)
				put("/registry/masterleases/192.0.2.1")
				put("/registry/peerserverleases/apiserver")
				put("/registry/leases/kube-node-lease/node")
			}
			switch second % 300 {
			case 10:
				put("compact_rev_key")
				s.compact()
			case 140:
				put("/registry/minions/node")
			}
		}
		daily := 24 * (requests() - before)
		if t.Logf("%.0f requests a day", daily); daily >= 10_000 {
			t.Error("that is too many")
		}
		if close(finish); !<-done {
			t.Fatal("the shutdown did not ship everything")
		}
		s.expect(Query{}, s.live())
	})
}

func TestOnlyPeriodicWritesAreLazy(t *testing.T) {
	s := newServer(t, newMemBucket(), "a")
	for key, want := range map[string]bool{
		"compact_rev_key": false, "/registry/peerserverleases/a": false, "compact_rev_key2": true, "/registry/minions/a": true,
	} {
		s.put("a", "")
		before := s.Store.Position()
		s.put(key, "")
		s.compact()
		if urgent, _ := s.Tap.pending(before); urgent != want {
			t.Errorf("%s and a compaction: urgent is %t", key, urgent)
		}
	}
}

func TestHeartbeatsBelowAnyPrefixAreLazy(t *testing.T) {
	const endpoints = "k8s\x00\n\x0f\n\x02v1\x12\x09Endpoints"
	for _, c := range []struct {
		key, value string
		lease      int64
		lazy       bool
	}{
		{"/shop/leases/kube-system/a", "k8s\x00\n\x1f\n\x16coordination.k8s.io/v1\x12\x05Lease\x12", 0, true},
		{"/a/b/events/default/a", "k8s\x00\n\x0b\n\x02v1\x12\x05Event\x12", 1, true},
		{"/shop/masterleases/192.0.2.1", endpoints, 1, true},
		{"/shop/services/endpoints/masterleases/a", endpoints, 0, false},
		{"/bank/events/1", "paid", 1, false},
	} {
		if lazy.Record(&eventlog.Record{Kind: eventlog.KindPut, Key: []byte(c.key), Value: []byte(c.value), Lease: c.lease}) != c.lazy {
			t.Errorf("%s: want lazy %t", c.key, c.lazy)
		}
	}
}
