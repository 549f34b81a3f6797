# make help lists the benchmarks. In the root, make bench-NAME runs one.

include ../common.mk

# The workloads of make bench.
BENCH_QUICK ?= put1,put200,create200,update1,update200,get200,list,list-pages,count,watch100,keepalive200
# The workloads of the published tables: one server, its start, three nodes, and a database server.
BENCH_SINGLE ?= list-pages,create200,update1,update200,watch100
BENCH_START ?= start@100k
BENCH_CLUSTER ?= create200,update1
BENCH_POSTGRES ?= list-pages,update200
BENCH_KUBERNETES ?= 1.38,1.34
# The store of make bench-large: 20 GiB of values, and 3 GiB of memory.
BENCH_LARGE ?= -keys 5242880 -memory 3072
# A directory on the disk to be measured; PostgreSQL's user must have access to it.
BENCH_DIR ?= /var/tmp/keelson-bench
BENCH_ROUNDS ?= -rounds 5 -duration 5s
BENCH_FLAGS ?= -dir $(BENCH_DIR) $(BENCH_ROUNDS)

EDGE_KUBERNETES_VERSION = 1.34.3
KEELSON_KUBERNETES_BIN ?= $(KEELSON_CACHE)/kubernetes-server-$(EDGE_KUBERNETES_VERSION)/bin

BENCH_RUN = mkdir -p $(BENCH_DIR) && go run -trimpath $(if $(BENCH_LIMIT),-exec 'timeout --foreground -k 20 $(BENCH_LIMIT)')
# Ends the command of the target NAME. The table NAME also shows failed systems, so it is written in any case.
BENCH_PUBLISH = -out results-$@.json; status=$$?; go run -trimpath . report $@ && exit $$status

.PHONY: quick
quick: ## measure the main workloads on etcd, kine and keelson (10 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -rounds 3 -duration 2s -workloads '$(BENCH_QUICK)' -out results-quick.json

# The steps of make all, which write the tables of README.md. Each is stopped after about one and a half times its usual duration.
BENCH_LIMITS = edge:21m steady:18m single:18m real:22m start:4m reads:7m tasks:9m cluster:6m gray:36m failovers:6m postgres:4m \
	commits:15m backup-cost:6m
# Selects steps. NAME:TIME also sets another limit.
BENCH_STEPS ?= $(foreach step,$(BENCH_LIMITS),$(firstword $(subst :, ,$(step))))
with-limit = $(if $(findstring :,$1),$1,$(or $(filter $1:%,$(BENCH_LIMITS)),$(error BENCH_STEPS: $1 is not one of $(BENCH_LIMITS))))

.PHONY: all
all: prepare ## measure the tables of README.md, and write them into it; needs root (100 minutes)
	@set -- $(foreach step,$(BENCH_STEPS),$(call with-limit,$(step))); failed=; while [ $$# -gt 0 ]; do \
		name=$${1%:*}; echo "$$(date +%T) $$name; to continue from here: make bench-all BENCH_STEPS='$$failed$$*'"; \
		$(BENCH_BINARY) $(MAKE) $$name BENCH_LIMIT=$${1#*:} || failed="$$failed$$1 "; shift; \
	done; echo "$$(date +%T) failed: $${failed:-none}"; test -z "$$failed"

BENCH_BINARY = KEELSON_BINARY=$(call path,$(or $(KEELSON_BINARY),bin/keelson))

.PHONY: prepare
prepare: $(call path,$(KEELSON_KUBERNETES_BIN)) ## build the systems and load the data for make all; the machine may be busy
	$(if $(KEELSON_BINARY),,$(MAKE) -C .. build)
	$(BENCH_RUN) ./kube -versions $(BENCH_KUBERNETES) prepare
	export $(BENCH_BINARY); $(BENCH_RUN) . prepare -dir $(BENCH_DIR) -systems etcd,kine,keelson -workloads '$(BENCH_SINGLE),$(BENCH_START)'
	$(BENCH_RUN) . prepare -dir $(BENCH_DIR) -systems kine-pg -workloads '$(BENCH_POSTGRES)'

.PHONY: single
single: ## compare one server with etcd and kine (12 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems etcd,etcd-slack,kine,keelson -workloads '$(BENCH_SINGLE)' $(BENCH_PUBLISH)

.PHONY: start
start: ## compare the start on a large store with etcd and kine (1 minute)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -duration 1s -systems etcd,kine,kine-novacuum,keelson -workloads '$(BENCH_START)' $(BENCH_PUBLISH)

.PHONY: memory
memory: ## compare memory under load and after two idle minutes (3 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems 'etcd,keelson,*-cluster,*-pg' -workloads rest -out results-memory.json

.PHONY: scale
scale: ## find the largest Kubernetes cluster that keelson and etcd serve with a p99 of 100 ms (2 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -duration 3s -systems etcd,etcd-slack,keelson -workloads cluster-scale -out results-scale.json

.PHONY: large
large: ## measure 20 GiB within 3 GiB of memory; needs root and 35 GB of disk (25 minutes)
	go run . grow -dir $(BENCH_DIR) -size 4096 -random $(BENCH_LARGE)

.PHONY: apiserver
apiserver: ## compare the CPU time below a real kube-apiserver with etcd's (3 minutes)
	cd ../test/apiserver && go test -run '^$$' -bench Backend -benchtime 3x .

.PHONY: kube reads tasks
kube: reads tasks ## compare consistent reads and kubectl commands through real kube-apiservers (10 minutes)
reads tasks:
	$(BENCH_RUN) ./kube $(BENCH_FLAGS) -readme README.md -versions $(BENCH_KUBERNETES) $@

.PHONY: aged
aged: ## measure questions about a day of 5,000 and of 50,000 objects (25 minutes)
	$(MAKE) -C .. build
	cd .. && for scale in 1 10; do for rounds in 0 3; do \
		$(BENCH_RUN) ./internal/testaid/aged/measure -dir $(BENCH_DIR) -scale $$scale -rounds $$rounds || exit; \
	done; done

.PHONY: aged-distant
aged-distant: ## measure questions about a day of 200,000 versions in a PostgreSQL that is 10 ms away
	$(MAKE) -C .. build
	cd .. && $(BENCH_RUN) ./internal/testaid/aged/measure -postgres 10ms

# For example, BENCH_REAL='-objects 10000 -size 5000 -rounds 1 -profiles /tmp' only prints the table, and writes CPU profiles.
BENCH_REAL ?= -readme README.md

.PHONY: real
real: ## compare one server with etcd on 40,000 objects of 12 KB (14 minutes)
	$(BENCH_RUN) ./real $(BENCH_FLAGS) -duration 10s $(BENCH_REAL)

BENCH_REAL_MORE = $(BENCH_RUN) ./real -dir $(BENCH_DIR) -rounds 1 -duration 10s -readme further.md

.PHONY: real-more
real-more: ## the same with encrypted objects, with 150,000 of 15 KB, on three nodes, and on PostgreSQL (37 minutes)
	$(BENCH_REAL_MORE) -table real-encrypted -encrypted
	$(BENCH_REAL_MORE) -table real-limit -objects 150000 -size 15000 -systems etcd,keelson
	$(BENCH_REAL_MORE) -table real-cluster -systems etcd-cluster,keelson-cluster
	$(BENCH_REAL_MORE) -table real-cluster-limit -objects 150000 -size 15000 -systems etcd-cluster,keelson-cluster
	$(BENCH_REAL_MORE) -table real-pg -systems kine-pg,keelson-pg

.PHONY: hosted
hosted: ## compare many control planes under churn on keelson, kine and etcd (at most 4 minutes)
	$(BENCH_RUN) ./hosted -dir $(BENCH_DIR)

BENCH_EDGE ?= -readme README.md

.PHONY: edge
edge: $(call path,$(KEELSON_KUBERNETES_BIN)) ## compare disk wear, memory and a stalled disk below idle control planes; needs root and strace (14 minutes)
	$(BENCH_RUN) ./kube -dir $(BENCH_DIR) -programs $< $(BENCH_EDGE) edge

.PHONY: steady
steady: ## compare disk wear and memory at 5 and 50 updates a second; needs root (12 minutes)
	$(BENCH_RUN) ./kube -dir $(BENCH_DIR) -readme README.md steady

.PHONY: nodes
nodes: $(call path,$(KEELSON_KUBERNETES_BIN)) ## measure CPU time, memory and disk use with 1 to 500 simulated nodes; needs root (16 minutes)
	$(BENCH_RUN) ./kube -dir $(BENCH_DIR) -programs $< -readme ../docs/requirements.md nodes

$(KEELSON_CACHE)/kubernetes-server-%/bin:
	$(call conda,$(KEELSON_CACHE)/kubernetes-server-$*,kubernetes-server=$*,KEELSON_KUBERNETES_BIN)

LITESTREAM_VERSION = 0.5.10
KEELSON_LITESTREAM ?= $(KEELSON_CACHE)/litestream-$(LITESTREAM_VERSION)/bin/litestream
BENCH_BACKUP = $(BENCH_RUN) ./backup -dir $(BENCH_DIR) -minio $(KEELSON_MINIO) -litestream $(KEELSON_LITESTREAM)

.PHONY: backup-cost
backup-cost: ## measure the throughput with and without the continuous backup (3 minutes)
	$(BENCH_RUN) ./backup $(BENCH_FLAGS) -rounds 15 -readme README.md cost

.PHONY: backup
backup: $(KEELSON_MINIO) $(KEELSON_LITESTREAM) ## measure the cost, loss and restore of the continuous backup, beside Litestream (6 minutes)
	$(BENCH_BACKUP) cost loss restore

.PHONY: backup-traffic
backup-traffic: $(KEELSON_MINIO) $(KEELSON_LITESTREAM) ## count the continuous backup's requests and bytes for an idle cluster (16 minutes)
	$(BENCH_BACKUP) traffic

$(KEELSON_CACHE)/litestream-%/bin/litestream:
	$(call conda,$(KEELSON_CACHE)/litestream-$*,litestream=$*,KEELSON_LITESTREAM)

.PHONY: postgres
postgres: ## compare keelson with kine on PostgreSQL (2 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems '*-pg' -workloads '$(BENCH_POSTGRES)' $(BENCH_PUBLISH)

.PHONY: distant
distant: ## compare three servers on a PostgreSQL that is 0.5, 2 and 10 ms away with kine (4 minutes)
	$(BENCH_RUN) ./distant $(BENCH_FLAGS) -readme further.md

.PHONY: light
light: ## the same 10 ms away, at 5 and 50 writes a second and in bursts (9 minutes)
	$(BENCH_RUN) ./distant $(BENCH_FLAGS) -readme further.md -distances 10ms -light

.PHONY: idle
idle: ## the same with one idle server beside two busy ones (3 minutes)
	$(BENCH_RUN) ./distant $(BENCH_FLAGS) -readme further.md -idle

# For example, BENCH_COMMITS='-servers 3 -commits 10ms -loads 300/s,30 -systems kine,keelson -rounds 3' prints only these rows.
BENCH_COMMITS ?= -readme README.md

.PHONY: commits
commits: ## compare three servers on a PostgreSQL whose commits take 3 to 30 ms with kine, and distant nodes with etcd; needs cc (10 minutes)
	$(BENCH_RUN) ./commits $(BENCH_FLAGS) -duration 3s -servers 3,raft $(BENCH_COMMITS)

.PHONY: commits-more
commits-more: ## the same with one and with five servers on PostgreSQL (15 minutes)
	$(BENCH_RUN) ./commits $(BENCH_FLAGS) -duration 3s -servers 1,5 -readme further.md -table commits-pg-more

.PHONY: mysql
mysql: ## compare keelson with kine on MariaDB (5 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems '*-my' -workloads '$(BENCH_POSTGRES)' -budget 5m -out results-mysql.json

.PHONY: cluster
cluster: ## compare three nodes with three nodes of etcd (4 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems '*-cluster*' -workloads '$(BENCH_CLUSTER)' $(BENCH_PUBLISH)

# For example, BENCH_GRAY='-rows mtu,paused -systems keelson-cluster -rounds 1' prints only these rows.
BENCH_GRAY ?= -readme README.md

.PHONY: gray
gray: ## compare the pauses that one sick node causes; needs root, nft and strace (24 minutes)
	$(BENCH_RUN) ./gray $(BENCH_FLAGS) -rows follower,mtu,log,hung-disk,thin-link,cpu,one-way,loss15,loss30,witness,postgres,mariadb $(BENCH_GRAY)

.PHONY: failovers
failovers: ## count the writes that fail when the leader is lost; needs the same (3 minutes)
	$(BENCH_RUN) ./gray $(BENCH_FLAGS) -rows crash,power-loss,freeze,stall,restart,move-leader $(BENCH_GRAY)

.PHONY: apart
apart: ## compare three nodes with slower links and disks; needs root and strace (4 minutes)
	$(BENCH_RUN) ./gray $(BENCH_FLAGS) -rows near,far -readme further.md

# For example, BENCH_SLOWDB='-rows commit-3-five' prints only this row.
BENCH_SLOWDB ?= -readme further.md

.PHONY: slowdb
slowdb: ## compare failed writes while PostgreSQL is slow or away; needs root, nft and cc (8 minutes)
	$(BENCH_RUN) ./slowdb $(BENCH_SLOWDB)

.PHONY: witness
witness: ## compare the failover and the writes of two nodes and a witness with three nodes (3 minutes)
	cd ../test && go test -run '^$$' -bench Witness -benchtime 5x -timeout 30m ./cluster
