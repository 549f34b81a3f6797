# make help lists the targets. These variables change what they test:
#   KEELSON_TEST_BACKEND=etcd or =keelson    only this server
#   KEELSON_RACE=1                           a keelson with the race detector
#   KEELSON_BINARY=path                      this keelson program
#   KEELSON_TEST_DATASTORE=postgres, =mysql  a keelson on its own PostgreSQL or MariaDB
#   KEELSON_TEST_DATASTORE=cluster           a cluster of three keelsons
#   KEELSON_TEST_KUBERNETES=1.36, =1.37      the programs of this Kubernetes instead of the newest

export KEELSON_CACHE ?= $(HOME)/.cache/keelson

# The number of random sequences in the differential test. KEELSON_CRASH_ROUNDS sets how
# often the crash test kills the server; the default is 10.
SEQUENCES ?= 300

# The tests are compiled as keelson is, so they share its packages.
AS_BUILT := CGO_ENABLED=0 GOFLAGS="$$(go env GOFLAGS) -trimpath"

# The tests mostly wait: for restarts, elections, timeouts and the ends of leases.
GOTEST := $(AS_BUILT) go test -vet=off -count=1 -parallel 4

.DEFAULT_GOAL := help

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: all
all: harness contract gateway etcdctl upstream storage differential crash sqlite transfer kine docs monitoring image packages hostile apiserver postgres managed cluster restore snapshot ## run everything below

.PHONY: tools
tools: ## build etcd, etcdctl, kine and the programs of Kubernetes into the cache (6 to 20 minutes the first time)
	cd harness && $(AS_BUILT) go run ./cmd/tools

.PHONY: harness
harness: ## test the harness
	cd harness && $(GOTEST) .

.PHONY: contract
contract: ## test each statement of the etcd contract on etcd and on keelson (2 minutes)
	$(GOTEST) -timeout 30m ./contract

.PHONY: gateway
gateway: ## compare the JSON gateways of both, and test clientv3/concurrency (10 seconds)
	$(GOTEST) -timeout 30m ./gateway

.PHONY: etcdctl
etcdctl: ## compare the output of etcdctl with etcd and with keelson (1 minute)
	$(GOTEST) -timeout 30m $(if $(filter cluster,$(KEELSON_TEST_DATASTORE)),-skip 'Mirror|Check|Interactive') ./etcdctl

.PHONY: upstream
upstream: ## run etcd's own client-level and end-to-end tests against keelson (10 minutes)
	$(GOTEST) -timeout 40m -skip KubernetesStorage -v ./upstream

.PHONY: storage
storage: ## run Kubernetes' storage correctness test against keelson (2 minutes; the first time also the build)
	$(GOTEST) -timeout 60m -run KubernetesStorage -v ./upstream

.PHONY: differential
differential: ## send random requests and watches to etcd and to keelson, and compare the answers (2 minutes)
	$(GOTEST) -timeout 0 ./differential -rapid.checks=$$((($(SEQUENCES) + 3) / 4)) -rapid.nofailfile

.PHONY: soak-differential
soak-differential: SEQUENCES = 5000
soak-differential: differential ## the same with thousands of sequences (half an hour), or SEQUENCES=…

.PHONY: crash
crash: ## test kill -9 and pauses under load, and check linearizability (1 minute)
	$(GOTEST) -timeout 60m -v ./crash ./internal/...

.PHONY: transfer
transfer: ## test moving data between kine, etcd and keelson (1 minute)
	$(GOTEST) -timeout 20m -v -skip 'TestStartLines|TestK3s' ./transfer

.PHONY: kine
kine: ## test keelson in kine's place, also with other projects' arguments and a real kube-apiserver, and keelson migrate in k3s's layout (4 minutes)
	$(GOTEST) -timeout 30m -v -run 'TestDropIn|TestStartLines|TestK3s' ./transfer
	cd embedding && go test -count=1 . # kine needs cgo

.PHONY: docs
docs: ## run the commands of README.md and of docs/, and check the flags that they name (1 minute)
	$(GOTEST) -timeout 30m ./docs

.PHONY: monitoring
monitoring: ## check that a Prometheus which scrapes keelsons under load has results for the alerts and the dashboard (20 seconds)
	$(GOTEST) -timeout 10m ./monitoring

.PHONY: image
image: ## test that the programs of the container image need no other files, and that its build is reproducible (1 minute; the first time 5 more for arm64)
	$(GOTEST) -timeout 30m -v ./image

.PHONY: deb
deb: ## build the deb and the archive, unpack them, and run their program (20 seconds; the first time 1 more minute for nfpm)
	$(GOTEST) -timeout 30m -run 'TestDeb|TestUpgradeScript' ./packages

.PHONY: packages
packages: ## test the deb, rpm and apk packages in a separate Debian with systemd or OpenRC, and make the release twice; as root (8 minutes; the first time 20 more for the tools)
	$(GOTEST) -timeout 90m -v ./packages

.PHONY: soak-transfer
soak-transfer: export KEELSON_TRANSFER_ROUNDS ?= 300
soak-transfer: ## test hundreds of random histories of kine (5 minutes), or KEELSON_TRANSFER_ROUNDS=…
	$(GOTEST) -timeout 1h -v -run Kine ./transfer

.PHONY: sqlite
sqlite: ## test full and damaged disks under SQLite (20 seconds)
	$(GOTEST) -timeout 30m -v ./sqlite

.PHONY: soak-crash
soak-crash: export KEELSON_CRASH_ROUNDS ?= 300
soak-crash: ## kill keelson hundreds of times (an hour), or KEELSON_CRASH_ROUNDS=…
	KEELSON_TEST_BACKEND=keelson $(GOTEST) -timeout 3h -v ./crash

.PHONY: hostile
hostile: ## test malicious clients next to a healthy one (6 minutes)
	$(GOTEST) -timeout 30m -v ./hostile

.PHONY: soak-hostile
soak-hostile: export KEELSON_HOSTILE_SCALE ?= 4
soak-hostile: ## the same with loads of KEELSON_HOSTILE_SCALE (default 4) times the size; needs 16 GB of memory
	$(GOTEST) -timeout 3h -v ./hostile

# These suites also pass on PostgreSQL. The comparison with etcd was made on SQLite, so only
# the suites that compare each answer start an etcd again.
.PHONY: on-postgres
on-postgres: export KEELSON_TEST_DATASTORE = postgres
on-postgres: export KEELSON_TEST_BACKEND = keelson
on-postgres: export KEELSON_CRASH_ROUNDS ?= 5
on-postgres: SUITES ?= contract etcdctl differential crash apiserver
on-postgres: ## run contract, etcdctl, differential, crash and apiserver with keelson on PostgreSQL, 2 ms away behind PgBouncer (5 minutes)
	$(MAKE) $(SUITES) SEQUENCES=60

# The same on MariaDB, or on the MySQL in KEELSON_MYSQL_BIN.
.PHONY: on-mysql
on-mysql: export KEELSON_TEST_DATASTORE = mysql
on-mysql: export KEELSON_TEST_BACKEND = keelson
on-mysql: export KEELSON_CRASH_ROUNDS ?= 5
on-mysql: SUITES ?= contract etcdctl differential crash apiserver
on-mysql: ## run contract, etcdctl, differential, crash and apiserver with keelson on MariaDB (20 minutes)
	$(MAKE) $(SUITES) SEQUENCES=60

# The same in a cluster of three, where tests mostly wait for elections. Three etcds pass the
# contract suite as well: KEELSON_TEST_BACKEND=etcd.
.PHONY: in-cluster
in-cluster: export KEELSON_TEST_DATASTORE = cluster
in-cluster: export KEELSON_TEST_BACKEND ?= keelson
in-cluster: SUITES ?= contract etcdctl differential apiserver
in-cluster: ## run contract, etcdctl, differential and apiserver with keelson in a cluster of three (4 minutes)
	$(MAKE) $(SUITES) SEQUENCES=40

.PHONY: cluster
cluster: ## test clusters of three and five nodes under faults of nodes, networks, disks and clocks, and with changing members (3 minutes)
	$(GOTEST) -timeout 5h -v ./cluster

.PHONY: soak-cluster
soak-cluster: export KEELSON_CRASH_ROUNDS ?= 100
soak-cluster: cluster ## repeat these faults a hundred times (hours), or KEELSON_CRASH_ROUNDS=…

.PHONY: snapshot
snapshot: ## take snapshots of keelson with etcdctl, and start etcd from them (1 minute)
	$(GOTEST) -timeout 30m -v ./snapshot

.PHONY: restore
restore: ## restore etcd's snapshots with keelson, and check that invalid files change nothing (1 minute)
	$(GOTEST) -timeout 30m -v ./restore

.PHONY: postgres
postgres: ## test several instances on one PostgreSQL or MariaDB, with faults of both and failover to a standby (2 minutes)
	$(GOTEST) -timeout 60m -parallel 6 -skip Galera -v ./postgres

.PHONY: galera
galera: ## test several instances on a Galera Cluster of three MariaDBs that are killed, paused and cut off (4 minutes)
	$(GOTEST) -parallel 2 -timeout 5h -run Galera -v ./postgres

.PHONY: soak-galera
soak-galera: export KEELSON_CRASH_ROUNDS ?= 20
soak-galera: galera ## repeat these faults twenty times (an hour), or KEELSON_CRASH_ROUNDS=…

.PHONY: soak-postgres
soak-postgres: export KEELSON_CRASH_ROUNDS ?= 20
soak-postgres: ## repeat the faults of several instances (10 minutes), or KEELSON_CRASH_ROUNDS=…
	$(GOTEST) -timeout 3h -v ./postgres -run Instances

.PHONY: upgrade
upgrade: ## open the stores of the latest release, or of PREVIOUS=tag-or-commit, and upgrade its servers one by one
	KEELSON_PREVIOUS_COMMIT=$(PREVIOUS) $(GOTEST) -v ./postgres ./cluster -run 'RollingUpgrade|Released'

# etcd also passes this: KEELSON_TEST_BACKEND=etcd make apiserver.
.PHONY: apiserver
apiserver: export KEELSON_TEST_BACKEND ?= keelson
apiserver: ## test a real kube-apiserver on keelson, and kubeadm's static pods (4 minutes; the first time also the build)
	cd apiserver && $(GOTEST) -parallel 3 -timeout 30m -v -skip ManagedPostgres $(if $(KEELSON_TEST_DATASTORE),-run TestAPIServer) ./...

.PHONY: managed
managed: ## test two kube-apiservers and a controller manager on a distant PostgreSQL pair, under load and through a failover (3 minutes)
	cd apiserver && $(GOTEST) -timeout 60m -v -run ManagedPostgres .
