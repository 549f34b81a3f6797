package cluster

import (
	"errors"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// Metrics implements driver.Backend.
func (n *Node) Metrics() []prometheus.Collector {
	own := []prometheus.Collector{
		n.trips.seconds, peerTraffic{n.id.Node, n.peers}, witnessMetrics{n}, n.diskTimes.sync, n.diskTimes.write,
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Namespace: "keelson", Name: "uncompared_nodes_total",
			Help: "Number of times that the periodic corruption check could not compare a node's data with the leader's data.",
		}, func() float64 { return float64(n.comparer.uncompared.Load()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "keelson", Name: "raft_log_bytes",
			Help: "Size of the Raft log's files. A file is removed only after its entries are durable in the database.",
		}, func() float64 { return float64(n.newest().DiskBytes()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "keelson", Name: "disk_stalled", Help: "1 if a write to this cluster node's Raft log or database hangs.",
		}, func() float64 { return truth(n.newest().Stalled()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "keelson", Name: "relaying",
			Help: "1 while the leader answers this cluster node's clients, because the node is behind.",
		}, func() float64 { return truth(n.relay.Relays()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "etcd_server_heartbeat_send_failures_total",
			Help: "Heartbeats that this node has sent late while it led the cluster, since its disk or processor was too slow.",
		}, func() float64 { return float64(n.peers.LateHeartbeats()) }),
	}
	own = append(own, walMetrics()...)
	database := sqlite.Metrics(func() sqlite.Stats { return n.newest().LocalStats() })
	return append(append(own, database...), n.space.Metrics()...)
}

func truth(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// walMetrics returns what etcd's package wal, which writes the Raft log, has measured. It
// has its metrics only in the registry of the process, which returns them to whoever
// registers the same ones again.
func walMetrics() (all []prometheus.Collector) {
	for _, same := range []prometheus.Collector{
		prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_disk_wal_write_bytes_total", Help: "Total number of bytes written in WAL."}),
		prometheus.NewHistogram(prometheus.HistogramOpts{Name: "etcd_disk_wal_write_duration_seconds", Help: "The latency distributions of write called by WAL."}),
	} {
		var there prometheus.AlreadyRegisteredError
		if errors.As(prometheus.Register(same), &there) {
			all = append(all, there.ExistingCollector)
		}
	}
	return all
}

// diskTimes are this node's own writes, by etcd's names and in its buckets.
type diskTimes struct{ sync, write prometheus.Histogram }

func newDiskTimes() diskTimes {
	histogram := func(name, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(0.001, 2, 14)})
	}
	return diskTimes{
		sync:  histogram("etcd_disk_wal_fsync_duration_seconds", "Time to write and sync entries to this node's Raft log."),
		write: histogram("etcd_disk_backend_commit_duration_seconds", "Time to write applied entries to this node's database."),
	}
}

// roundTrips are how long the ways to other nodes and back take, by etcd's name
// and in its buckets.
type roundTrips struct{ seconds *prometheus.HistogramVec }

func newRoundTrips() roundTrips {
	return roundTrips{prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "etcd_network_peer_round_trip_time_seconds",
		Help: "Round-trip time to another node.", Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
	}, []string{"To"})}
}

// observe is raftlog.PeersOptions.OnRoundTrip.
func (r roundTrips) observe(id uint64, took time.Duration) {
	r.seconds.WithLabelValues(strconv.FormatUint(id, 16)).Observe(took.Seconds())
}

// peerTraffic shows what goes between this node and the others, by etcd's names.
type peerTraffic struct {
	local uint64
	peers *raftlog.Peers
}

var (
	peerActive   = prometheus.NewDesc("etcd_network_active_peers", "Whether another node has a connection to this one, on which it sends messages.", []string{"Local", "Remote"}, nil)
	peerSent     = prometheus.NewDesc("etcd_network_peer_sent_bytes_total", "The total number of bytes sent to other nodes: messages and snapshots.", []string{"To"}, nil)
	peerReceived = prometheus.NewDesc("etcd_network_peer_received_bytes_total", "The total number of bytes received from other nodes.", []string{"From"}, nil)
	peerFailures = prometheus.NewDesc("etcd_network_peer_sent_failures_total", "How often a message or snapshot could not be sent to another node.", []string{"To"}, nil)
)

// Describe implements prometheus.Collector.
func (p peerTraffic) Describe(ch chan<- *prometheus.Desc) {
	ch <- peerActive
	ch <- peerSent
	ch <- peerReceived
	ch <- peerFailures
}

// Collect implements prometheus.Collector.
func (p peerTraffic) Collect(ch chan<- prometheus.Metric) {
	for id, t := range p.peers.Traffic() {
		node := strconv.FormatUint(id, 16)
		active := 0.0
		if !p.peers.HeardSince(id).IsZero() {
			active = 1
		}
		ch <- prometheus.MustNewConstMetric(peerActive, prometheus.GaugeValue, active, strconv.FormatUint(p.local, 16), node)
		for desc, value := range map[*prometheus.Desc]int64{peerSent: t.Sent, peerReceived: t.Received, peerFailures: t.Failures} {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(value), node)
		}
	}
}
