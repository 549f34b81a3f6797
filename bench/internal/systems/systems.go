package systems

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/proxy"
)

// System is a server with the settings for its measurement.
type System struct {
	Name string
	Doc  string
	// Base is the system with which it is compared.
	Base string
	// Bulk: it accepts transactions with many puts, which load data faster.
	Bulk bool
	// Loaders is the number of clients that load data without Bulk.
	Loaders int
	// Pprof: it has --enable-pprof.
	Pprof bool
	// Forgets: it answers without storing anything. DataFile in its directory describes
	// the data for its answers.
	Forgets bool
	// Most is the largest number of keys and revisions for which it is measured, unless
	// Options.Patient is set.
	Most int
	// Nodes is the number of nodes of a cluster, each its own process; 0: no cluster.
	Nodes int
	// Limit is the memory of each process in bytes, including the page cache; 0: no limit.
	Limit int64

	tenants int // number of processes with separate data: see PerTenant

	instances int           // that share a database, over which the clients are spread; 0 means 1
	delay     time.Duration // added to each round trip to the database, or between nodes
	syncDelay time.Duration // added to each sync
	slowDisk  bool          // the time of the database's syncs can be set
	isolated  bool          // each process has its own network, and logs to a pipe

	program string
	slack   time.Duration // timer slack to inherit; 0: the kernel's default
	// only lists the workloads for the system; empty: all.
	only []string
	// postgres has the settings for a system on PostgreSQL, or is nil.
	postgres *onPostgres
	mariadb  bool   // it uses its own MariaDB
	below    string // directory to create in the data directory
	port     int    // for the clients of a cluster; the next port is for its nodes
	args     func(p place) []string
}

// onPostgres describes how a system uses its PostgreSQL.
type onPostgres struct {
	database string
}

// place has the paths for one process of a system.
type place struct {
	data     string // directory
	socket   string
	postgres string    // PostgreSQL's host:port, or the directory of its socket
	mariadb  string    // MariaDB's host:port, or its socket
	sharing  int       // the number of instances on that database; 0 means 1
	node     *node     // of a cluster, or nil
	tenant   string    // ends the name of a tenant's own database
	network  namespace // the zero value: that of this program
}

// DataFile has the description of the data for a system that stores nothing.
const DataFile = "data.json"

// quota is for the systems that have one. A million revisions of 1 KiB exceed etcd's
// default of 2 GiB.
const quota = 64 << 30

// kineWith returns kine on SQLite with its own default parameters (kine pkg/drivers/sqlite),
// except for the synchronous mode, which parameters must set.
func kineWith(name, doc, parameters string) System {
	const defaults = "?_journal_mode=WAL&_busy_timeout=30000&_txlock=immediate&_stmt_cache_size=20&cache=shared&"
	return System{
		Name: name, program: "kine", Base: "etcd", Most: kineMost, below: "db",
		Doc: "kine " + KineVersion + " on SQLite, " + doc,
		args: func(p place) []string {
			return []string{
				"--listen-address", "unix://" + p.socket, "--metrics-bind-address", "0",
				"--endpoint", "sqlite://" + filepath.Join(p.data, "db", "state.db") + defaults + parameters,
			}
		},
	}
}

// kineMost excludes a million keys: kine needs minutes to load them, and rewrites the
// whole file (VACUUM) at each start, 5 KiB per key.
const kineMost = 200_000

var systems = slices.Concat(withSlack(onFiles), withSlack(clusters), postgresSystems("pg", "", 1, 0), postgresSystems("pg3", ", three instances", 3, 0),
	postgresSystems("pg-1ms", ", 1 ms away", 1, time.Millisecond), postgresSystems("pg-5ms", ", 5 ms away", 1, 5*time.Millisecond), onMariaDB)

var onFiles = []System{
	{
		Name: "etcd", Bulk: true, Pprof: true, program: "etcd",
		Doc: "etcd " + EtcdVersion + ", defaults (an acknowledged write is synced)",
		args: func(p place) []string {
			peer := "unix://" + strings.TrimSuffix(p.socket, ".sock") + "-peer.sock"
			return append(clientArgs(p),
				"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer)
		},
	},
	{
		Name: "kine", program: "kine", Base: "etcd", Most: kineMost,
		Loaders: 4, // more of them would wait for each other's locks
		Doc:     "kine " + KineVersion + " on SQLite, defaults (synchronous=NORMAL: a power cut may take acknowledged writes)",
		args: func(p place) []string {
			return []string{"--listen-address", "unix://" + p.socket, "--metrics-bind-address", "0"}
		},
	},
	kineWith("kine-full", "synchronous=FULL", "_synchronous=FULL"),
	kineWith("kine-novacuum", "without its VACUUM at startup", "_synchronous=NORMAL&_kine_disable_startup_vacuum"),
	{
		Name: "keelson", Base: "etcd", Bulk: true, Pprof: true, program: "keelson",
		Doc:  "keelson on SQLite, defaults (synchronous=FULL)",
		args: clientArgs,
	},
	{
		Name: "floor", Base: "etcd", Forgets: true, program: "floor",
		Doc: "no store: a gRPC server with prepared answers, which shows what the client and gRPC leave to a server",
		only: []string{
			"get1", "get200", "list", "list-pages", "count", "put1", "put200", "create1", "create200", "update1", "update200",
		},
		args: func(p place) []string {
			return []string{"floor", "-data", filepath.Join(p.data, DataFile), "-socket", p.socket}
		},
	},
}

// withSlack adds a copy of the first system, which is etcd, with keelson's default timer slack.
func withSlack(list []System) []System {
	s := list[0]
	s.Name, s.Base, s.Doc = s.Name+"-slack", s.Name, s.Name+" with a timer slack of 1 ms, as keelson sets for itself"
	s.slack = time.Millisecond
	if s.Nodes > 0 {
		s.port += 20000
	}
	return slices.Insert(slices.Clone(list), 1, s)
}

// clientArgs returns the flags that both etcd and keelson have.
func clientArgs(p place) []string {
	return []string{
		"--data-dir", p.data, "--listen-client-urls", "unix://" + p.socket, "--advertise-client-urls", "unix://" + p.socket,
		"--quota-backend-bytes", strconv.Itoa(quota),
	}
}

// postgresSystems returns kine and keelson on PostgreSQL. Several instances are for
// workloads in which they compete.
func postgresSystems(name, how string, instances int, delay time.Duration) []System {
	var only []string
	if instances > 1 {
		only = []string{"create200", "update200"}
	}
	doc := " on PostgreSQL" + how + "; CPU time and bytes include PostgreSQL's, memory does not"
	return []System{
		{
			Name: "kine-" + name, program: "kine", Most: kineMost, only: only, Loaders: 50,
			Doc:      "kine " + KineVersion + doc,
			postgres: &onPostgres{"kine"}, instances: instances, delay: delay,
			args: func(p place) []string {
				return []string{
					"--listen-address", "unix://" + p.socket, "--metrics-bind-address", "0", "--endpoint", postgresURL(p.postgres, "kine"+p.tenant),
					// Without a limit, kine opens more than the 100 connections that
					// PostgreSQL accepts, and fails.
					"--datastore-max-open-connections", strconv.Itoa(90 / max(p.sharing, 1)),
				}
			},
		},
		{
			Name: "keelson-" + name, Base: "kine-" + name, Bulk: true, Pprof: true, program: "keelson", only: only,
			Doc:      "keelson" + doc,
			postgres: &onPostgres{"keelson"}, instances: instances, delay: delay,
			args: func(p place) []string {
				return append(clientArgs(p), "--datastore", postgresURL(p.postgres, "keelson"+p.tenant))
			},
		},
	}
}

var onMariaDB = []System{
	{
		Name: "kine-my", program: "kine", Most: kineMost, Loaders: 50, mariadb: true,
		Doc: "kine " + KineVersion + " on MariaDB; CPU time and bytes include MariaDB's, memory does not",
		args: func(p place) []string {
			return []string{
				"--listen-address", "unix://" + p.socket, "--metrics-bind-address", "0",
				"--endpoint", "mysql://" + mariadbUser + "@" + proxy.Network(p.mariadb) + "(" + p.mariadb + ")/kine",
				// Without a limit, kine opens more than the 151 connections that MariaDB
				// accepts, and fails.
				"--datastore-max-open-connections", "90",
			}
		},
	},
	{
		Name: "keelson-my", Base: "kine-my", Bulk: true, Pprof: true, program: "keelson", mariadb: true,
		Doc: "keelson on MariaDB; CPU time and bytes include MariaDB's, memory does not",
		args: func(p place) []string {
			if proxy.Network(p.mariadb) == "tcp" { // unencrypted, like kine's connection
				return append(clientArgs(p), "--datastore", "mysql://"+mariadbUser+"@"+p.mariadb+"/keelson?tls=false")
			}
			return append(clientArgs(p), "--datastore", "mysql://"+mariadbUser+"@/keelson?socket="+p.mariadb)
		},
	},
}

// Measures returns whether the workload is for the system.
func (s System) Measures(workload string) bool {
	return len(s.only) == 0 || slices.Contains(s.only, workload)
}

// Loader returns the system that loads data for this one: the fastest one with the same
// file format. The data of a cluster contains its addresses, so each cluster loads its own.
func (s System) Loader() System {
	if s.Nodes > 0 {
		return s
	}
	i := slices.IndexFunc(systems, func(other System) bool {
		return other.program == s.program && (other.postgres == nil) == (s.postgres == nil) && other.mariadb == s.mariadb && other.Nodes == s.Nodes
	})
	return systems[i]
}

// All returns every system.
func All() []System { return slices.Clone(systems) }

// Find returns the systems that match one of the patterns, in the order of All. In a
// pattern, * matches any text.
func Find(patterns []string) ([]System, error) {
	var found []System
	used := make([]bool, len(patterns))
	for _, s := range systems {
		in := false
		for i, pattern := range patterns {
			ok, err := path.Match(pattern, s.Name)
			if err != nil {
				return nil, fmt.Errorf("%q: %w", pattern, err)
			}
			in, used[i] = in || ok, used[i] || ok
		}
		if in {
			found = append(found, s)
		}
	}
	if i := slices.Index(used, false); i >= 0 {
		return nil, fmt.Errorf("unknown system %q; go run . list lists the systems", patterns[i])
	}
	return found, nil
}
