# make help lists the targets.

MODULE  := github.com/keelson-io/keelson
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
COMMIT  ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
LDFLAGS := -s -w -X $(MODULE)/pkg/version.version=$(VERSION) -X $(MODULE)/pkg/version.commit=$(COMMIT)

# SQLite, translated from C, manages its own memory, in which the race detector finds
# nothing. So its code is built without the detector, which would take half of the time.
# The cipher below bcrypt only computes.
RACE_FLAGS := -gcflags='modernc.org/sqlite/lib=-race=false -d=checkptr=0' -gcflags='golang.org/x/crypto/blowfish=-race=false'

# Tools, and the programs that the tests build, are stored here.
export KEELSON_CACHE ?= $(HOME)/.cache/keelson
GOLANGCI_VERSION := v2.15.0
GOLANGCI := $(KEELSON_CACHE)/bin/golangci-lint-$(GOLANGCI_VERSION)
NFPM_VERSION := v2.48.0
NFPM := $(KEELSON_CACHE)/bin/nfpm-$(NFPM_VERSION)/nfpm
CYCLONEDX_VERSION := v1.10.0
CYCLONEDX := $(KEELSON_CACHE)/bin/cyclonedx-$(CYCLONEDX_VERSION)/cyclonedx-gomod

# How long each fuzz target runs in fuzz-short: inputs (20000x) or time (10m).
FUZZTIME ?= 20000x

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

# Tests, linters and tools are compiled as make build compiles, so they share its packages.
AS_BUILT := CGO_ENABLED=0 GOFLAGS="$$(go env GOFLAGS) -trimpath"

# make lint vets all code. Tests mostly wait, so more of them run at once than there are cores.
TEST_FLAGS := -vet=off -count=1 -parallel 4
GOTEST := $(AS_BUILT) go test $(TEST_FLAGS) -p 4
GOTEST_RACE := go test $(TEST_FLAGS) -trimpath -race $(RACE_FLAGS) -timeout 20m

.DEFAULT_GOAL := help

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/keelson, one static file
	CGO_ENABLED=0 go build -trimpath -ldflags '$(LDFLAGS)' -o bin/keelson .

# kubeadm builds the name of the image from its imageRepository, "etcd" and its imageTag. It
# reads the tag as a version of etcd, and ignores the part after the underscore.
IMAGE ?= bin/keelson-image.tar
IMAGE_REPOSITORY ?= localhost/keelson
IMAGE_TAG ?= $(shell sed -n 's/^const Etcd = "\(.*\)"/\1/p' pkg/version/version.go)_keelson-$(VERSION)
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
KINE_IMAGE = $(basename $(IMAGE))-kine.tar
PACK_IMAGE = cd image && go run . -programs $(CURDIR)/bin/image -license $(CURDIR)/LICENSE \
	-version '$(VERSION)' -commit '$(COMMIT)' -created $(SOURCE_DATE_EPOCH)

.PHONY: image
image: ## build bin/keelson-image.tar and bin/keelson-image-kine.tar, container images for amd64 and arm64
	@set -e; export GOWORK=off CGO_ENABLED=0 GOOS=linux GOFLAGS='-trimpath -buildvcs=false'; \
	for GOARCH in amd64 arm64; do \
		export GOARCH; programs=$(CURDIR)/bin/image/$$GOARCH/; \
		go build -ldflags '$(LDFLAGS)' -o $$programs .; \
		(cd test/tools/etcd && go build -ldflags '-s -w' -o $$programs go.etcd.io/etcd/etcdctl/v3 go.etcd.io/etcd/etcdutl/v3); \
		(cd image && go build -ldflags '-s -w' -o $$programs ./sh); \
	done
	@$(PACK_IMAGE) -out $(abspath $(IMAGE)) -tag '$(IMAGE_REPOSITORY)/etcd:$(IMAGE_TAG)'
	@$(PACK_IMAGE) -out $(abspath $(KINE_IMAGE)) -tag '$(IMAGE_REPOSITORY)/kine:$(VERSION)' -kine
	@echo '$(IMAGE): $(IMAGE_REPOSITORY)/etcd:$(IMAGE_TAG)'
	@echo '$(KINE_IMAGE): $(IMAGE_REPOSITORY)/kine:$(VERSION)'

.PHONY: image-name
image-name: ## print the name of the image that make image builds
	@echo '$(IMAGE_REPOSITORY)/etcd:$(IMAGE_TAG)'

# A commit without a tag gets a development version.
RELEASE = LDFLAGS='$(LDFLAGS)' SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) NFPM='$(NFPM)' packaging/release.sh
PLATFORMS ?= linux/amd64 linux/arm64 linux/arm linux/riscv64 darwin/amd64 darwin/arm64
CHECKSUMS = cd bin/release && LC_ALL=C sh -c 'sha256sum -- keelson*' > SHA256SUMS

.PHONY: release
release: image $(NFPM) $(CYCLONEDX) ## build archives, packages, the image and checksums for all platforms, into bin/release
	CYCLONEDX='$(CYCLONEDX)' $(RELEASE) $(PLATFORMS)
	cp $(IMAGE) bin/release/keelson-image.tar
	cp $(KINE_IMAGE) bin/release/keelson-image-kine.tar
	$(CHECKSUMS)

.PHONY: packages
packages: $(NFPM) ## build the archive and the packages for this machine, into bin/release
	$(RELEASE) $$(go env GOOS)/$$(go env GOARCH)
	$(CHECKSUMS)

.PHONY: test
test: ## run the tests of this module that need only Go, with samples of the exhaustive ones (3 minutes once compiled)
	$(GOTEST) -short ./...

.PHONY: test-exhaustive
test-exhaustive: ## run the fault tests and simulations of SQLite and Raft in full
	$(GOTEST) -timeout 20m ./pkg/drivers/sqlite/... ./pkg/raftlog/...

# The packages whose tests start PostgreSQL or MariaDB.
DATABASE_TESTS = $(shell go list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' ./... | awk '/\/(pg|my)test[] ]/ { print $$1 }')

NEED_DATABASES := PATH="$$PATH:/usr/sbin" KEELSON_NEED_DATABASES=1

.PHONY: test-databases
test-databases: ## run the packages whose tests start PostgreSQL or MariaDB
	$(NEED_DATABASES) $(GOTEST) -p 2 -timeout 20m $(DATABASE_TESTS)

.PHONY: race-databases
race-databases: ## the same with the race detector
	$(NEED_DATABASES) $(GOTEST_RACE) $(DATABASE_TESTS)

# Each variable names the directory of a server's programs: MySQL 8.4 or newer in KEELSON_MYSQL_BIN,
# MySQL 5.7 in KEELSON_OLD_MYSQL_BIN, PostgreSQL 12 in KEELSON_OLD_POSTGRES_BIN. A missing one fails.
.PHONY: test-servers
test-servers: ## test servers that Debian does not package: MySQL, Group Replication and versions that are too old
	go test -tags servers -count=1 -timeout 20m ./internal/storage/sqllog

MINIO_VERSION = 2025.01.20
KEELSON_MINIO ?= $(KEELSON_CACHE)/minio-$(MINIO_VERSION)/bin/minio

.PHONY: test-minio
test-minio: $(KEELSON_MINIO) ## test the continuous backup and the witness on a real MinIO, under faults; needs micromamba or KEELSON_MINIO
	KEELSON_MINIO=$(KEELSON_MINIO) go test -tags minio -count=1 -timeout 20m -run MinIO ./internal/backup/continuous
	cd test && KEELSON_MINIO=$(KEELSON_MINIO) go test -tags minio -count=1 -timeout 30m -run MinIO ./cluster

$(KEELSON_CACHE)/minio-%/bin/minio:
	@command -v micromamba >/dev/null || { echo "micromamba is missing: install it, or set KEELSON_MINIO to a minio program" >&2; exit 1; }
	micromamba create -y -q -p $(KEELSON_CACHE)/minio-$* -c conda-forge 'minio-server=$*'

HELM_VERSION = 4.2.0
KEELSON_HELM ?= $(KEELSON_CACHE)/helm-$(HELM_VERSION)/bin/helm

.PHONY: test-helm
test-helm: build $(KEELSON_HELM) $(KEELSON_MINIO) ## install the Helm chart on a real kube-apiserver, and run its pods as processes; as root, with micromamba
	cd test && KEELSON_BINARY=$(CURDIR)/bin/keelson KEELSON_HELM=$(KEELSON_HELM) KEELSON_MINIO=$(KEELSON_MINIO) go test -count=1 -timeout 60m -v ./helm

$(KEELSON_CACHE)/helm-%/bin/helm:
	@command -v micromamba >/dev/null || { echo "micromamba is missing: install it, or set KEELSON_HELM to a helm program" >&2; exit 1; }
	micromamba create -y -q -p $(KEELSON_CACHE)/helm-$* -c conda-forge 'kubernetes-helm=$*'

NODE_KUBERNETES_VERSION = 1.34.3
KEELSON_NODE_BIN ?= $(KEELSON_CACHE)/kubernetes-node-$(NODE_KUBERNETES_VERSION)/bin

# RUN selects tests. KEELSON_DEB names a package to test instead of a new one.
.PHONY: test-node
test-node: $(if $(KEELSON_DEB),,packages) $(KEELSON_NODE_BIN) ## test the deb and keelson migrate under a real kubelet in a virtual machine; as root on amd64, with qemu and mmdebstrap
	cd test && KEELSON_DEB=$$(ls $(abspath $(or $(KEELSON_DEB),bin/release/*_amd64.deb))) KEELSON_NODE_BIN=$(abspath $(KEELSON_NODE_BIN)) \
		PATH="$$PATH:/usr/sbin" go test -count=1 -timeout 4h -v -run '$(RUN)' ./node

$(KEELSON_CACHE)/kubernetes-node-%/bin:
	@command -v micromamba >/dev/null || { echo "micromamba is missing: install it, or set KEELSON_NODE_BIN to a directory with Kubernetes' server programs and kubectl" >&2; exit 1; }
	micromamba create -y -q -p $(@D) -c conda-forge 'kubernetes-server=$*' 'kubernetes-client=$*'

.PHONY: race
race: ## run the packages that need no database server with the race detector, including their slow scenarios
	KEELSON_SLOW=1 $(GOTEST_RACE) -p 2 -short $(filter-out $(DATABASE_TESTS),$(shell go list ./...))

# test/embedding compiles all of kine, so the job kine of .ci/run lints it.
LINT_MODULES ?= . bench image pkg/object/generate test test/api test/apiserver test/harness

.PHONY: lint
lint: $(GOLANGCI) ## check formatting and run the linters
	go mod tidy -diff
	@status=0; for module in $(LINT_MODULES); do \
		echo "lint $$module"; (cd $$module && $(AS_BUILT) GOGC=200 $(GOLANGCI) run ./...) || status=1; \
	done; exit $$status

$(GOLANGCI):
	mkdir -p $(KEELSON_CACHE)/bin
	cd / && GOBIN=$(KEELSON_CACHE)/bin $(AS_BUILT) GOGC=300 go install -ldflags '-s -w' github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
	mv $(KEELSON_CACHE)/bin/golangci-lint $@

$(NFPM):
	cd / && GOBIN=$(dir $@) $(AS_BUILT) GOGC=300 go install -ldflags '-s -w' github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)

$(CYCLONEDX):
	cd / && GOBIN=$(dir $@) GOFLAGS=-mod=mod go install github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@$(CYCLONEDX_VERSION)

.PHONY: check
check: build lint test ## everything that a change must pass

.PHONY: vulnerabilities
vulnerabilities: ## look for known vulnerabilities in keelson's dependencies (asks vuln.go.dev)
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...

# Only keelson's own packages are instrumented, so the dependencies need no second build.
.PHONY: fuzz-short
fuzz-short: ## run each fuzz target for FUZZTIME
	@set -e; binary=$$(mktemp); trap 'rm -f "$$binary"' EXIT; \
	for dir in $$(grep -rl '^func Fuzz' --include='*_test.go' pkg internal | xargs -n 1 dirname | sort -u); do \
		$(GOTEST) -c -gcflags='./...=-d=libfuzzer' -o "$$binary" "./$$dir"; \
		for target in $$(grep -ho '^func Fuzz[A-Za-z0-9]*' "$$dir"/*_test.go | cut -c 6-); do \
			echo "$$dir $$target"; \
			(cd "$$dir" && "$$binary" -test.run '^$$' -test.fuzz "^$$target$$" -test.fuzztime $(FUZZTIME) -test.fuzzminimizetime 2s \
				-test.fuzzcachedir "$$(go env GOCACHE)/fuzz/$(MODULE)/$$dir"); \
		done; \
	done

.PHONY: test-api
test-api: ## check that the Go API of the last release still holds
	cd test/api && $(GOTEST) .

.PHONY: test-object
test-object: ## test the output of keelson for all kinds of Kubernetes objects against kubectl's own code
	cd pkg/object/generate && $(GOTEST) .

.PHONY: kubernetes-table
kubernetes-table: ## generate the table of Kubernetes' kinds again, for the version in pkg/object/generate/go.mod
	cd pkg/object/generate && go run . ../table.json.gz

.PHONY: reference
reference: ## generate docs/settings.md and docs/metrics.md from the code
	go test ./pkg/cmd -run '^TestReference$$' -update
	cd test && go test ./monitoring -run '^TestPrometheus$$' -update

.PHONY: transcripts
transcripts: ## regenerate the expected output of commands in testdata; review the diff afterwards
	KEELSON_UPDATE=1 go test -count=1 -parallel 4 $$(grep -rl 'testaid.Transcript(' --include='*_test.go' ./pkg ./internal | xargs -n 1 dirname | sort -u)

.PHONY: proto
proto: ## regenerate the code of keelson's own gRPC service; needs protoc
	mkdir -p $(KEELSON_CACHE)/bin
	go build -o $(KEELSON_CACHE)/bin/ google.golang.org/protobuf/cmd/protoc-gen-go
	cd / && GOBIN=$(KEELSON_CACHE)/bin GOFLAGS=-mod=mod go install google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.0
	PATH="$(KEELSON_CACHE)/bin:$$PATH" protoc --go_out=. --go_opt=paths=source_relative \
		--go-grpc_out=. --go-grpc_opt=paths=source_relative pkg/historypb/history.proto

.PHONY: test-contract
test-contract: ## test each statement of the etcd contract on keelson and on a real etcd
	$(MAKE) -C test harness contract

.PHONY: test-gateway
test-gateway: ## test the JSON gateway and clientv3/concurrency on keelson and on a real etcd
	$(MAKE) -C test gateway

.PHONY: test-differential
test-differential: ## send random requests to keelson and to a real etcd, and compare the answers
	$(MAKE) -C test differential

.PHONY: soak-differential
soak-differential: ## the same for half an hour; SEQUENCES=… sets the number of sequences
	$(MAKE) -C test soak-differential

.PHONY: test-etcdctl
test-etcdctl: ## test a real etcdctl on keelson
	$(MAKE) -C test etcdctl

.PHONY: test-upstream
test-upstream: ## run etcd's own client-level and end-to-end tests against keelson
	$(MAKE) -C test upstream

.PHONY: test-crash
test-crash: ## test kill -9, pauses, and full or damaged disks under load, and check linearizability
	$(MAKE) -C test crash sqlite

.PHONY: test-postgres
test-postgres: ## run these suites with keelson on PostgreSQL, also with several instances
	$(MAKE) -C test on-postgres postgres

.PHONY: test-managed
test-managed: ## test a control plane on a distant PostgreSQL pair, under load and through a failover
	$(MAKE) -C test managed

.PHONY: test-in-cluster
test-in-cluster: ## run these suites with keelson in a cluster of three nodes
	$(MAKE) -C test in-cluster

.PHONY: test-cluster
test-cluster: ## test clusters of SQLite nodes under faults
	$(MAKE) -C test cluster

.PHONY: soak-cluster
soak-cluster: ## repeat these faults for hours
	$(MAKE) -C test soak-cluster

.PHONY: soak-postgres
soak-postgres: ## kill and pause the instances that expire leases, and check the tables after an hour of updates
	KEELSON_POSTGRES=all go test -count=1 -v -run Lessor ./internal/cli/serve
	KEELSON_BLOAT=1h go test -count=1 -timeout 2h -v -run TestBloat ./pkg/drivers/postgres

.PHONY: soak-crash
soak-crash: export KEELSON_CRASH_ROUNDS ?= 300
soak-crash: ## test hundreds of kills, and every fault of the disk and power cut (an hour)
	KEELSON_FAULTS=all go test -count=1 -timeout 3h -v -run 'Fault|PowerCut|Kill|Damage' ./pkg/drivers/sqlite
	$(MAKE) -C test soak-crash

.PHONY: test-transfer
test-transfer: ## test moving data between kine, etcd and keelson
	$(MAKE) -C test transfer

.PHONY: test-docs
test-docs: ## run the commands of README.md and of docs/
	$(MAKE) -C test docs

.PHONY: test-monitoring
test-monitoring: ## test the alerts and the dashboard with a real Prometheus
	$(MAKE) -C test monitoring

.PHONY: test-image
test-image: ## unpack the container image and run its programs
	$(MAKE) -C test image

.PHONY: test-deb
test-deb: ## build the deb and the archive, unpack them, and run their program
	$(MAKE) -C test deb

.PHONY: test-packages
test-packages: ## install, upgrade and remove the packages, make the release twice, and test the pages about Kubernetes; as root
	$(MAKE) -C test packages

.PHONY: test-hostile
test-hostile: ## test malicious clients: memory must stay limited, and other clients must be served
	$(MAKE) -C test hostile

.PHONY: test-restore
test-restore: ## restore snapshots of a real etcd with keelson, into SQLite, PostgreSQL and clusters
	$(MAKE) -C test restore

.PHONY: test-snapshot
test-snapshot: ## take snapshots of keelson with etcdctl, and start etcd from them
	$(MAKE) -C test snapshot

.PHONY: test-kine
test-kine: ## test keelson in kine's place, beside a real kine and kube-apiserver
	$(MAKE) -C test kine

.PHONY: test-apiserver
test-apiserver: ## test a real kube-apiserver and kubectl on keelson
	$(MAKE) -C test apiserver

EDGE_KUBERNETES_VERSION = 1.34.3
KEELSON_KUBERNETES_BIN ?= $(KEELSON_CACHE)/kubernetes-server-$(EDGE_KUBERNETES_VERSION)/bin

BENCH_RUN = mkdir -p $(BENCH_DIR) && cd bench && go run -trimpath $(if $(BENCH_LIMIT),-exec 'timeout --foreground -k 20 $(BENCH_LIMIT)')
# Ends the command of the target bench-NAME. The table NAME also shows failed systems, so it is written in any case.
BENCH_PUBLISH = -out results-$(@:bench-%=%).json; status=$$?; go run -trimpath . report $(@:bench-%=%) && exit $$status

.PHONY: bench
bench: ## measure the main workloads on etcd, kine and keelson (10 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -rounds 3 -duration 2s -workloads '$(BENCH_QUICK)' -out results-quick.json

# The steps of bench-all, each with the time after which it is stopped.
BENCH_STEPS ?= edge:17m single:14m start:4m distant:7m idle:5m reads:6m tasks:7m backup-cost:5m cluster:5m postgres:4m

.PHONY: bench-all
bench-all: bench-prepare ## measure the published tables, and write them into bench/README.md; needs root (45 minutes)
	@for step in $(BENCH_STEPS); do \
		name=bench-$${step%:*}; echo "$$(date +%T) $$name"; \
		$(BENCH_BINARY) $(MAKE) $$name BENCH_LIMIT=$${step#*:} || failed="$$failed $$name"; \
	done; echo "$$(date +%T) failed:$${failed:- none}"; test -z "$$failed"

BENCH_BINARY = KEELSON_BINARY=$(abspath $(or $(KEELSON_BINARY),bin/keelson))

.PHONY: bench-prepare
bench-prepare: $(if $(KEELSON_BINARY),,build) $(KEELSON_KUBERNETES_BIN) ## build the systems and load the data for bench-all; the machine may be busy
	$(BENCH_RUN) ./kube -versions $(BENCH_KUBERNETES) prepare
	export $(BENCH_BINARY); $(BENCH_RUN) . prepare -dir $(BENCH_DIR) -systems etcd,kine,keelson -workloads '$(BENCH_SINGLE),$(BENCH_START)'
	$(BENCH_RUN) . prepare -dir $(BENCH_DIR) -systems kine-pg -workloads '$(BENCH_POSTGRES)'

.PHONY: bench-single
bench-single: ## compare one server with etcd and kine (10 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems etcd,etcd-slack,kine,keelson -workloads '$(BENCH_SINGLE)' $(BENCH_PUBLISH)

.PHONY: bench-start
bench-start: ## compare the start on a large store with etcd and kine (1 minute)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -duration 1s -systems etcd,kine,kine-novacuum,keelson -workloads '$(BENCH_START)' $(BENCH_PUBLISH)

.PHONY: bench-memory
bench-memory: ## compare memory under load and after two idle minutes (3 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems 'etcd,keelson,*-cluster,*-pg' -workloads rest -out results-memory.json

.PHONY: bench-scale
bench-scale: ## find the largest Kubernetes cluster that keelson and etcd serve with a p99 of 100 ms (2 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -duration 3s -systems etcd,etcd-slack,keelson -workloads cluster-scale -out results-scale.json

.PHONY: bench-large
bench-large: ## measure 20 GiB within 3 GiB of memory; needs root and 35 GB of disk (25 minutes)
	cd bench && go run . grow -dir $(BENCH_DIR) -size 4096 -random $(BENCH_LARGE)

.PHONY: bench-apiserver
bench-apiserver: ## compare the CPU time below a real kube-apiserver with etcd's (3 minutes)
	cd test/apiserver && go test -run '^$$' -bench Backend -benchtime 3x .

.PHONY: bench-kube bench-reads bench-tasks
bench-kube: bench-reads bench-tasks ## compare consistent reads and kubectl commands through real kube-apiservers (8 minutes)
bench-reads bench-tasks:
	$(BENCH_RUN) ./kube $(BENCH_FLAGS) -readme README.md -versions $(BENCH_KUBERNETES) $(@:bench-%=%)

.PHONY: bench-hosted
bench-hosted: ## compare many control planes under churn on keelson, kine and etcd (at most 4 minutes)
	$(BENCH_RUN) ./hosted -dir $(BENCH_DIR)

BENCH_EDGE ?= -readme README.md

.PHONY: bench-edge
bench-edge: $(KEELSON_KUBERNETES_BIN) ## compare disk wear, memory and a stalled disk below idle control planes; needs root and strace (13 minutes)
	$(BENCH_RUN) ./kube -dir $(BENCH_DIR) -programs $(abspath $<) $(BENCH_EDGE) edge

$(KEELSON_CACHE)/kubernetes-server-%/bin:
	@command -v micromamba >/dev/null || { echo "micromamba is missing: install it, or set KEELSON_KUBERNETES_BIN to a directory with Kubernetes' server programs" >&2; exit 1; }
	micromamba create -y -q -p $(@D) -c conda-forge 'kubernetes-server=$*'

LITESTREAM_VERSION = 0.5.10
KEELSON_LITESTREAM ?= $(KEELSON_CACHE)/litestream-$(LITESTREAM_VERSION)/bin/litestream
BENCH_BACKUP = $(BENCH_RUN) ./backup -dir $(BENCH_DIR) -minio $(KEELSON_MINIO) -litestream $(KEELSON_LITESTREAM)

.PHONY: bench-backup-cost
bench-backup-cost: ## measure the throughput with and without the continuous backup (3 minutes)
	$(BENCH_RUN) ./backup $(BENCH_FLAGS) -rounds 15 -readme README.md cost

.PHONY: bench-backup
bench-backup: $(KEELSON_MINIO) $(KEELSON_LITESTREAM) ## measure the cost, loss and restore of the continuous backup, beside Litestream (6 minutes)
	$(BENCH_BACKUP) cost loss restore

.PHONY: bench-backup-traffic
bench-backup-traffic: $(KEELSON_MINIO) $(KEELSON_LITESTREAM) ## count the continuous backup's requests and bytes for an idle cluster (16 minutes)
	$(BENCH_BACKUP) traffic

$(KEELSON_CACHE)/litestream-%/bin/litestream:
	@command -v micromamba >/dev/null || { echo "micromamba is missing: install it, or set KEELSON_LITESTREAM to a litestream program" >&2; exit 1; }
	micromamba create -y -q -p $(KEELSON_CACHE)/litestream-$* -c conda-forge 'litestream=$*'

.PHONY: bench-postgres
bench-postgres: ## compare keelson with kine on PostgreSQL (2 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems '*-pg' -workloads '$(BENCH_POSTGRES)' $(BENCH_PUBLISH)

.PHONY: bench-distant
bench-distant: ## compare three servers on a PostgreSQL that is 0.5, 2 and 10 ms away with kine (4 minutes)
	$(BENCH_RUN) ./distant $(BENCH_FLAGS) -readme README.md

.PHONY: bench-idle
bench-idle: ## the same with one idle server beside two busy ones (3 minutes)
	$(BENCH_RUN) ./distant $(BENCH_FLAGS) -readme README.md -idle

.PHONY: bench-mysql
bench-mysql: ## compare keelson with kine on MariaDB (5 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems '*-my' -workloads '$(BENCH_POSTGRES)' -budget 5m -out results-mysql.json

.PHONY: bench-cluster
bench-cluster: ## compare three nodes with three nodes of etcd (3 minutes)
	$(BENCH_RUN) . run $(BENCH_FLAGS) -systems '*-cluster*' -workloads '$(BENCH_CLUSTER)' $(BENCH_PUBLISH)

.PHONY: bench-witness
bench-witness: ## compare the failover and the writes of two nodes and a witness with three nodes (3 minutes)
	cd test && go test -run '^$$' -bench Witness -benchtime 5x -timeout 30m ./cluster

.PHONY: clean
clean: ## remove everything that was built
	rm -rf bin
