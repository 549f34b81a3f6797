package embed

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// dashboardMetrics are the series that etcd's own alerts and dashboards ask
// for, but for those about snapshots.
const dashboardMetrics = `
etcd_server_has_leader etcd_server_is_leader etcd_server_leader_changes_seen_total etcd_server_proposals_committed_total
etcd_server_proposals_applied_total etcd_server_proposals_pending etcd_server_proposals_failed_total etcd_disk_wal_fsync_duration_seconds_bucket etcd_disk_wal_fsync_duration_seconds_count
etcd_disk_backend_commit_duration_seconds_bucket etcd_disk_backend_commit_duration_seconds_sum
etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes etcd_server_quota_backend_bytes
etcd_debugging_mvcc_keys_total etcd_debugging_mvcc_watcher_total etcd_debugging_mvcc_watch_stream_total
etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
etcd_server_version etcd_cluster_version etcd_server_id etcd_server_health_success
grpc_server_started_total grpc_server_handled_total grpc_server_handling_seconds_bucket
etcd_mvcc_range_total etcd_mvcc_txn_total etcd_server_slow_apply_total etcd_server_slow_read_indexes_total etcd_network_known_peers
os_fd_used os_fd_limit process_resident_memory_bytes process_open_fds process_max_fds process_start_time_seconds`

// metricsOf returns what /metrics of s shows.
func metricsOf(t *testing.T, s *Server) string { return nodetest.Metrics(t, s.Endpoint()) }

func TestDashboardMetrics(t *testing.T) {
	t.Parallel()
	s, _ := start(t, Config{ExtensiveMetrics: true})
	c := etcdtest.Connect(t, clientv3.Config{Endpoints: s.Endpoints()})
	for _, key := range []string{"a", "b", "a"} {
		if _, err := c.Put(t.Context(), key, ""); err != nil {
			t.Fatal(err)
		}
	}
	body := metricsOf(t, s)
	for _, name := range strings.Fields(dashboardMetrics) {
		if !regexp.MustCompile(`(?m)^` + name + `(\{.*\})? [0-9]`).MatchString(body) {
			t.Errorf("there is no %s", name)
		}
	}
	for _, line := range []string{
		"etcd_debugging_mvcc_keys_total 2", "etcd_disk_wal_fsync_duration_seconds_count 3", "etcd_disk_backend_commit_duration_seconds_count 3",
		`etcd_disk_wal_fsync_duration_seconds_bucket{le="8.192"} 3`,
	} {
		if !strings.Contains(body, "\n"+line+"\n") {
			t.Errorf("not in the metrics: %s", line)
		}
	}
	if _, err := c.Compact(t.Context(), 4, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	if compacted := metricsOf(t, s); !strings.Contains(compacted, "\netcd_debugging_mvcc_db_compaction_keys_total 1\n") ||
		!strings.Contains(compacted, "\netcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count 1\n") ||
		strings.Contains(compacted, "\netcd_debugging_mvcc_db_compaction_last 0\n") {
		t.Error("the metrics do not show the compaction of one record")
	}
}

// TestSameMetrics: whatever keeps the data, a server shows the same metrics but for
// those that are about that alone. Who adds one to a datastore decides here for whom.
func TestSameMetrics(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	names := func(s *Server) map[string]bool {
		all := make(map[string]bool)
		for _, match := range regexp.MustCompile(`(?m)^# TYPE (\S+)`).FindAllStringSubmatch(metricsOf(t, s), -1) {
			all[match[1]] = true
		}
		return all
	}
	alone, _ := start(t, Config{})
	base := names(alone)
	const (
		sqliteOnly   = `keelson_(sqlite|disk)_\w+`
		postgresOnly = `keelson_postgres_\w+`
		mysqlOnly    = `keelson_mysql_\w+`
		clusterOnly  = `keelson_(raft_log_bytes|disk_stalled|relaying|uncompared_nodes_total)|` +
			`etcd_disk_wal_write_\w+|etcd_server_heartbeat_send_failures_total`
		othersOnly = `etcd_network_(peer_\w+|active_peers)` // one series for each other node
	)
	for _, tt := range []struct {
		what          string
		start         func(*testing.T) *Server
		without, more string
	}{
		{"PostgreSQL", func(t *testing.T) *Server {
			s, _ := start(t, Config{Datastore: pgtest.ForTest(t).URL("postgres")})
			return s
		}, sqliteOnly, postgresOnly},
		{"MariaDB", func(t *testing.T) *Server {
			s, _ := start(t, Config{Datastore: mytest.ForTest(t).URL("keelson")})
			return s
		}, sqliteOnly, mysqlOnly},
		{"a cluster of one", func(t *testing.T) *Server {
			return startNode(t, Fixture.Config(testaid.ShortDir(t), 1, 1)).Server
		}, "", clusterOnly},
		{"a cluster of three", func(t *testing.T) *Server {
			return startNodes(t, Fixture.Configs(testaid.ShortDir(t), 3)...)[0].Server
		}, "", clusterOnly + "|" + othersOnly},
	} {
		t.Run(tt.what, func(t *testing.T) {
			t.Parallel()
			s := tt.start(t)
			<-s.Ready()
			without, more := regexp.MustCompile("^("+tt.without+")$"), regexp.MustCompile("^("+tt.more+")$")
			has := names(s)
			for name := range base {
				if has[name] == without.MatchString(name) {
					t.Errorf("has %s: %v; SQLite alone has it", name, has[name])
				}
			}
			for name := range has {
				if !base[name] && !more.MatchString(name) {
					t.Errorf("has %s, and SQLite alone has not", name)
				}
			}
			if s.backend.node != nil && !regexp.MustCompile(`(?m)^keelson_sqlite_pages [1-9]`).MatchString(metricsOf(t, s)) {
				t.Error("the database has no pages")
			}
			if s.backend.node != nil && !regexp.MustCompile(`(?m)^etcd_disk_wal_write_bytes_total [1-9]`).MatchString(metricsOf(t, s)) {
				t.Error("nothing was written to the Raft log")
			}
		})
	}
}

// A server that is stopped before its goroutines get to serve has not failed.
func TestStoppedBeforeServing(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	logger, _ := test.NewNullLogger()
	set, err := Config{
		DataDir: dir, ListenClientURLs: []string{"unix://" + filepath.Join(dir, "k.sock")}, Logger: logrus.NewEntry(logger),
	}.resolve()
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{set: set, log: set.Logger, failed: make(chan error, 1), stop: make(chan struct{}), done: make(chan struct{})}
	if err := s.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.grpc.Stop()
	_ = s.http.Close()
	_ = s.metrics.Close()
	s.serve()
	if err := s.shutdown(); err != nil {
		t.Errorf("shutdown: %v", err)
	}
	select {
	case err := <-s.failed:
		t.Errorf("failed with: %v", err)
	default:
	}
}

// TestSlowWritesAreExplained: the log says once what slow writes wait for.
func TestSlowWritesAreExplained(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for want, config := range map[string]func(*testing.T) Config{
		"the disk is slow":                func(*testing.T) Config { return Config{} },
		"the disks of the nodes are slow": func(t *testing.T) Config { return Fixture.Config(testaid.ShortDir(t), 1, 1) },
		"the database is slow":            func(t *testing.T) Config { return Config{Datastore: pgtest.ForTest(t).URL("postgres")} },
		"a failover has waited for the witness": func(t *testing.T) Config {
			cfg := Fixture.Config(testaid.ShortDir(t), 1, 1)
			cfg.Cluster.Witness = t.TempDir()
			return cfg
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			cfg := config(t)
			cfg.WarningUnaryRequestDuration = 1
			s, hook := start(t, cfg)
			c := etcdtest.Connect(t, clientv3.Config{Endpoints: s.Endpoints()})
			for range 3 {
				if _, err := c.Put(t.Context(), "a", ""); err != nil {
					t.Fatal(err)
				}
			}
			var said []string
			for _, e := range hook.AllEntries() {
				if strings.Contains(e.Message, "writes wait") {
					said = append(said, e.Message)
				}
			}
			if len(said) != 1 || !strings.HasPrefix(said[0], want) {
				t.Errorf("logged: %q, want one line that begins with %q", said, want)
			}
		})
	}
}
