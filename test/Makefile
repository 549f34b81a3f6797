# make NAME runs the suite in the directory NAME, and make help lists the other targets. In the root, use make test-NAME.
# These variables change what they test:
#   KEELSON_TIER=gate                        only the tests of the gate
#   KEELSON_TEST_BACKEND=etcd or =keelson    only this server
#   KEELSON_RACE=1                           a keelson with the race detector
#   KEELSON_BINARY=path                      this keelson program
#   KEELSON_TEST_DATASTORE=postgres, =mysql  a keelson on its own PostgreSQL or MariaDB
#   KEELSON_TEST_DATASTORE=cluster           a cluster of three keelsons
#   KEELSON_TEST_KUBERNETES=1.36, =1.37      the programs of this Kubernetes instead of the newest

include ../common.mk

# $(call marked,JOB) selects the tests with the mark tier.Scheduled(t, "JOB").
marked = -v -run "^($$($(ROOT)/.ci/tests | awk '$$3 == "$1" { print $$2 }' | paste -s -d '|' -))$$"

# $(call prebuild,PROGRAMS) compiles programs ahead of the tests. On a busy machine, that could use up their time limit.
prebuild = cd harness && $(AS_BUILT) go run ./cmd/tools $1
# $(call compile,MODULE) builds the tools of tools/MODULE into $@.tmp. Without optimization, that takes about five minutes.
compile = cd tools/$1 && CGO_ENABLED=0 GOFLAGS=-trimpath go build -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o $@.tmp/ tool
# The only release that tests compile. Data of older builds comes from fixtures.
RELEASED = $(shell sed -n -E 's/^const released = "(.*)"$$/\1/p' harness/tools.go)

PLAIN := cluster contract docs gateway hostile monitoring postgres restore snapshot sqlite transfer
MODULES := api dashboard harness
# The parts of the scheduled jobs, except those that run the suite apiserver again.
SCHEDULED := $(filter-out kubernetes%,$(shell awk '/^[a-z]/ && $$1 != "full" { print $$2 }' ../.ci/jobs))
.PHONY: $(PLAIN) $(MODULES) $(SCHEDULED) suites list tools etcdctl differential crash deb object bench apiserver storage upgrade \
	databases exhaustive on-postgres on-mysql in-cluster

$(SCHEDULED): export KEELSON_TIER = $@

# Tests have no network, so these targets build or download what they use.
KUBE := kube-apiserver kube-controller-manager kubeadm kubectl
.PHONY: etcd-programs kube-programs kine-programs
etcd-programs:
	$(call prebuild,etcd etcdctl etcdutl $(or $(PREVIOUS),$(KEELSON_PREVIOUS_COMMIT),$(RELEASED)))
kube-programs: etcd-programs
	$(call prebuild,$(KUBE))
kine-programs: etcd-programs
	$(call prebuild,kine)

$(PLAIN) $(MODULES) $(SCHEDULED) suites etcdctl differential crash upgrade storage: | etcd-programs
apiserver harness argocd browser controllers controlplanes controlplanes-kills controlplanes-year failovers flux gray helm kine \
	managed noise patroni: | kube-programs
ifneq ($(KEELSON_TIER),gate)
docs kine suites transfer: | kine-programs
docs suites: | kube-programs
endif

help: list
list:
	@echo "Suites (see README.md):" $(sort $(PLAIN) $(MODULES) apiserver crash differential etcdctl) | fold -s -w 100
	@echo "Scheduled suites:" $(SCHEDULED) storage
	@echo "Other targets:"

suites: ## run all suites of this module except hostile and site, which have their own parts
	$(if $(filter gate,$(KEELSON_TIER)),,$(MAKE) -C .. nfpm)
	$(GOTEST) -p 2 $$(go list ./... | grep -v -e /hostile$$ -e /site$$)

tools: ## build etcd, kine and the programs of Kubernetes into the cache
	$(call prebuild)

$(PLAIN):
	$(GOTEST) ./$@

$(MODULES):
	cd $@ && $(GOTEST) ./...

upstream:
	cd tools/upstream && go mod download
	$(GOTEST) -v ./upstream
	$(GOTEST) $(call marked,$@) ./postgres

image packages:
	$(ONLINE_GOTEST) -timeout 3h -v ./$@

controlplanes controlplanes-kills controlplanes-year:
	$(GOTEST) -timeout 3h $(call marked,$@) ./controlplanes

etcdctl:
	$(GOTEST) $(if $(filter cluster,$(KEELSON_TEST_DATASTORE)),-skip 'Mirror|Check|Interactive') ./etcdctl

differential:
	$(GOTEST) -timeout 0 ./differential $(if $(SEQUENCES),-sequences=$(SEQUENCES))

crash:
	$(GOTEST) ./crash ./internal/...

# etcd also passes this: KEELSON_TEST_BACKEND=etcd make apiserver.
apiserver: export KEELSON_TEST_BACKEND ?= keelson
apiserver:
ifeq ($(KEELSON_TEST_DATASTORE)$(filter gate,$(KEELSON_TIER)),)
	$(call prebuild,kine)
endif
	cd apiserver && $(GOTEST) -parallel 3 $(if $(KEELSON_TEST_DATASTORE),-run TestAPIServer) ./...

deb: ## build the deb and the archive, unpack them, and run their program
	$(ONLINE_GOTEST) ./packages

object: ## compare the output for all kinds of Kubernetes objects with kubectl's own code
	cd ../internal/kube/object/generate && $(GOTEST) .

bench: ## test the code of the benchmarks
	cd ../bench && $(CACHED_GOTEST) ./...

databases: ## run the full tier of the root module, with PostgreSQL and MariaDB
	$(MAKE) -C .. test KEELSON_TIER=full

exhaustive: ## run the full tier of SQLite and Raft, with all cases of their fault tests and simulations
	cd .. && KEELSON_TIER=full $(GOTEST) ./pkg/drivers/sqlite/... ./pkg/raftlog/...

upgrade: ## open the stores of the latest release, or of PREVIOUS=tag-or-commit, and upgrade its servers one by one
	KEELSON_PREVIOUS_COMMIT=$(PREVIOUS) $(GOTEST) -v ./postgres ./cluster ./docs -run 'RollingUpgrade|Released|TestStored'

# The comparison with etcd was made on SQLite, so only the suites that compare each answer start an etcd again.
on-postgres: ## run SUITES with keelson on PostgreSQL, 2 ms away behind PgBouncer
on-mysql: ## run SUITES with keelson on MariaDB, or on the MySQL in KEELSON_MYSQL_BIN
on-postgres on-mysql: export KEELSON_CRASH_ROUNDS ?= 5
on-postgres on-mysql: SUITES ?= contract etcdctl differential crash apiserver
on-postgres on-mysql:
	KEELSON_TEST_DATASTORE=$(@:on-%=%) KEELSON_TEST_BACKEND=keelson $(MAKE) $(SUITES) SEQUENCES=60

# Three etcds pass the contract suite as well: KEELSON_TEST_BACKEND=etcd.
in-cluster: export KEELSON_TEST_BACKEND ?= keelson
in-cluster: SUITES ?= contract etcdctl differential apiserver
in-cluster: ## run SUITES with keelson in a cluster of three
	KEELSON_TEST_DATASTORE=cluster $(MAKE) $(SUITES) SEQUENCES=40

storage:
	cd tools/kubernetes-1.38 && GOTOOLCHAIN=auto go mod download
	KEELSON_TIER=kubernetes $(GOTEST) -v ./upstream

kine:
	$(call prebuild,kine-0.17 kine-oldest etcd-3.5)
	$(GOTEST) -v ./transfer
	cd embedding && ../../.ci/gotest $(TEST_FLAGS) -count=1 . # kine needs cgo

# KEELSON_K0S names a directory with the program k0s, and any programs that it does not embed.
k0s:
	@[ -x "$(KEELSON_K0S)/k0s" ] || { echo "k0s is missing: set KEELSON_K0S to the absolute path of its directory" >&2; exit 1; }
	$(ONLINE_GOTEST) $(call marked,$@) ./packages

apk:
	$(GOTEST) $(call marked,$@) ./packages

galera:
	$(GOTEST) -parallel 2 -timeout 3h $(call marked,$@) ./postgres

promotions:
	$(GOTEST) -parallel 4 -timeout 3h $(call marked,$@) ./postgres

simulation:
	cd .. && $(GOTEST) -timeout 3h $(call marked,$@) ./internal/simulation

gray:
	cd ../bench && $(GOTEST) $(call marked,$@) ./kube

managed patroni:
	cd apiserver && $(GOTEST) $(call marked,$@) .

# Under root, a database server runs as another user, who cannot read root's cache.
DATABASES := $(if $(filter 0,$(shell id -u)),/var/cache/keelson-tests,$(KEELSON_CACHE))

# Each variable can name the directory of a server's programs: MySQL 8.4 or newer; MySQL 5.7 and PostgreSQL 12, which are too old;
# and the oldest supported ones, which the drivers' authors may not test.
MYSQL_BIN = $(or $(KEELSON_MYSQL_BIN),$(DATABASES)/mysql-8.4/bin)
KEELSON_OLD_MYSQL_BIN ?= $(DATABASES)/old-mysql-5.7/bin
KEELSON_OLD_POSTGRES_BIN ?= $(DATABASES)/old-postgres-12/bin
KEELSON_OLDEST_MYSQL_BIN ?= $(DATABASES)/mysql-8.0/bin
KEELSON_OLDEST_POSTGRES_BIN ?= $(DATABASES)/old-postgres-13/bin

.PHONY: oldest-servers
oldest-servers: export KEELSON_MYSQL_BIN = $(KEELSON_OLDEST_MYSQL_BIN)
oldest-servers: export KEELSON_POSTGRES_BIN = $(KEELSON_OLDEST_POSTGRES_BIN)
oldest-servers: export KEELSON_TIER = full
oldest-servers: $(KEELSON_OLDEST_MYSQL_BIN) $(KEELSON_OLDEST_POSTGRES_BIN) ## run the drivers' suites and contract on PostgreSQL 13 and MySQL 8.0
	cd .. && $(GOTEST) ./pkg/drivers/postgres ./pkg/drivers/mysql -run '^Test(Log|Shared|Pipeline|TLS|ClientCertificate)$$'
	$(MAKE) on-postgres on-mysql SUITES=contract

servers: $(MYSQL_BIN) $(KEELSON_OLD_MYSQL_BIN) $(KEELSON_OLD_POSTGRES_BIN)
	cd .. && KEELSON_MYSQL_BIN=$< KEELSON_OLD_MYSQL_BIN=$(KEELSON_OLD_MYSQL_BIN) KEELSON_OLD_POSTGRES_BIN=$(KEELSON_OLD_POSTGRES_BIN) \
		$(GOTEST) ./internal/storage/sqllog
	cd .. && KEELSON_MYSQL_BIN=$< $(GOTEST) ./pkg/drivers/mysql -run 'TestNoTemporaryTablesOnDisk|TestKillsOnlyTheHolder'

$(DATABASES)/mysql-%/bin:
	$(call conda,$(DATABASES)/mysql-$*,mysql-server=$* mysql-client=$*,KEELSON_MYSQL_BIN)

$(DATABASES)/old-mysql-%/bin:
	$(call conda,$(DATABASES)/old-mysql-$*,mysql=$*,KEELSON_OLD_MYSQL_BIN)

$(DATABASES)/old-postgres-%/bin:
	$(call conda,$(DATABASES)/old-postgres-$*,postgresql=$*,KEELSON_OLD_POSTGRES_BIN)

minio: $(KEELSON_MINIO)
	cd .. && KEELSON_MINIO=$< $(GOTEST) $(call marked,$@) ./internal/backup/continuous
	KEELSON_MINIO=$< $(GOTEST) $(call marked,$@) ./cluster

HELM_VERSION = 4.2.0
KEELSON_HELM ?= $(KEELSON_CACHE)/helm-$(HELM_VERSION)/bin/helm

helm: $(KEELSON_HELM) $(KEELSON_MINIO)
	$(MAKE) -C .. build
	KEELSON_BINARY=$(ROOT)/bin/keelson KEELSON_HELM=$< KEELSON_MINIO=$(KEELSON_MINIO) $(GOTEST) -v ./helm
	cd apiserver && KEELSON_BINARY=$(ROOT)/bin/keelson KEELSON_HELM=$< $(GOTEST) $(call marked,$@) .

ARGOCD_VERSION = 3.4.3
KEELSON_ARGOCD_BIN ?= $(KEELSON_CACHE)/argocd-$(ARGOCD_VERSION)/bin

# Argo CD serves its metrics on all addresses, so the tests need their own network, which takes root.
argocd: $(KEELSON_ARGOCD_BIN)
	../.ci/isolated true
	cd apiserver && KEELSON_ARGOCD_BIN=$< $(GOTEST) $(call marked,$@) .

$(KEELSON_CACHE)/argocd-%/bin:
	$(call conda,$(KEELSON_CACHE)/argocd-$*,argocd-cli=$* redis-server openssh,KEELSON_ARGOCD_BIN)

CONTROLLERS_VERSION = $(shell sed -n -E 's,.*/(cert-manager|Reloader) (v[^ ]+).*,\2,p' tools/controllers/go.mod | paste -s -d - -)
KEELSON_CONTROLLERS_BIN ?= $(KEELSON_CACHE)/controllers-$(CONTROLLERS_VERSION)/bin

# Reloader listens on all addresses, so these tests also need root. RUN selects incidents.
controllers: $(KEELSON_CONTROLLERS_BIN)
	cd apiserver && KEELSON_CONTROLLERS_BIN=$< $(GOTEST) $(call marked,$@) $(if $(RUN),-run 'TestUndoControllers/$(RUN)') .

# The directory has cert-manager, its definitions, and Reloader.
$(KEELSON_CACHE)/controllers-%/bin:
	$(call compile,controllers)
	cd tools/controllers && mkdir -p $@.tmp/crds && \
		install -m 644 $$(go list -m -f '{{.Dir}}' github.com/cert-manager/cert-manager)/deploy/crds/*.yaml $@.tmp/crds
	mv $@.tmp $@

FLUX_VERSION = $(shell awk '$$1 ~ /^github.com.fluxcd.kustomize-controller$$/ && $$2 { print $$2 }' tools/flux/go.mod)
KEELSON_FLUX_BIN ?= $(KEELSON_CACHE)/flux-$(FLUX_VERSION)/bin

flux: $(KEELSON_FLUX_BIN) $(KEELSON_CONTROLLERS_BIN)
	cd tools/flux && go mod download
	cd apiserver && KEELSON_FLUX_BIN=$< KEELSON_CONTROLLERS_BIN=$(KEELSON_CONTROLLERS_BIN) $(GOTEST) $(call marked,$@) .

$(KEELSON_CACHE)/flux-%/bin:
	$(call compile,flux)
	mv $@.tmp $@

failovers: $(KEELSON_HELM)
	cd ../bench && KEELSON_HELM=$< $(GOTEST) $(call marked,$@) ./kube

browser: $(KEELSON_HELM)
	cd apiserver && KEELSON_HELM=$< $(GOTEST) $(call marked,$@) .

$(KEELSON_CACHE)/helm-%/bin/helm:
	$(call conda,$(KEELSON_CACHE)/helm-$*,kubernetes-helm=$*,KEELSON_HELM)

NODE_KUBERNETES_VERSION = 1.34.3
KEELSON_NODE_BIN ?= $(KEELSON_CACHE)/kubernetes-node-$(NODE_KUBERNETES_VERSION)/bin

# RUN selects tests. KEELSON_DEB names a package to test instead of a new one.
node node-migrate: $(call path,$(KEELSON_NODE_BIN))
	$(if $(KEELSON_DEB),,$(MAKE) -C .. packages)
	KEELSON_DEB=$$(ls $(call path,$(or $(KEELSON_DEB),bin/release/*_amd64.deb))) KEELSON_NODE_BIN=$< \
		$(ONLINE_GOTEST) -timeout 3h $(call marked,$@) $(if $(RUN),-run '$(RUN)') ./node

$(KEELSON_CACHE)/kubernetes-node-%/bin:
	$(call conda,$(KEELSON_CACHE)/kubernetes-node-$*,kubernetes-server=$* kubernetes-client=$*,KEELSON_NODE_BIN)

COREDNS_VERSION = 1.8.4
KEELSON_COREDNS ?= $(KEELSON_CACHE)/coredns-$(COREDNS_VERSION)/bin/coredns

# RUN selects setups, and FOCUS selects Kubernetes' tests. With CLIENTS=3, kube-apiserver also uses the node that is killed.
conformance: export KEELSON_TEST_BACKEND ?= keelson
conformance: $(call path,$(KEELSON_COREDNS))
	cd tools/kubernetes-1.34 && go mod download
	export KEELSON_TEST_KUBERNETES=1.34; $(call prebuild,$(KUBE) e2e.test ginkgo agnhost nonewprivs sample-apiserver)
	COREDNS=$< $(GOTEST) -parallel 6 -timeout 3h -v -run '$(RUN)' ./conformance -focus '$(FOCUS)' $(CLIENTS:%=-clients %)

$(KEELSON_CACHE)/coredns-%/bin/coredns:
	$(call conda,$(KEELSON_CACHE)/coredns-$*,coredns=$*,KEELSON_COREDNS)

noise: ## run a noisy control plane on a small disk for KEELSON_SOAK; needs root (half an hour)
	cd apiserver && $(GOTEST) -timeout 0 -v -run TestNoisyCluster .

SOAK := KEELSON_TIER=soak $(GOTEST) -timeout 5h -v
SOAKS := $(addprefix soak-,differential transfer crash hostile cluster galera postgres)
.PHONY: $(SOAKS)
$(SOAKS): export KEELSON_SEED ?= new
$(SOAKS): | kine-programs

soak-differential: SEQUENCES ?= 5000
soak-differential: differential ## compare thousands of random sequences with etcd (half an hour), or SEQUENCES=…

soak-transfer: export KEELSON_TRANSFER_ROUNDS ?= 300
soak-transfer: ## import hundreds of random histories of kine (5 minutes)
	$(SOAK) -run Kine ./transfer

soak-crash: export KEELSON_CRASH_ROUNDS ?= 300
soak-crash: ## try every disk fault and power cut, and kill keelson hundreds of times (an hour)
	cd .. && $(SOAK) -run 'Fault|PowerCut|Kill|Damage' ./pkg/drivers/sqlite
	KEELSON_TEST_BACKEND=keelson $(SOAK) ./crash

soak-hostile: export KEELSON_HOSTILE_SCALE ?= 4
soak-hostile: ## run hostile with four times the load; needs 16 GB of memory
	$(SOAK) ./hostile

soak-cluster: export KEELSON_CRASH_ROUNDS ?= 100
soak-cluster: ## repeat the faults of clusters a hundred times (hours)
	$(SOAK) ./cluster

soak-galera soak-postgres: export KEELSON_CRASH_ROUNDS ?= 20
soak-galera: galera ## repeat the faults of Galera twenty times (an hour)

soak-postgres: ## repeat the faults of several instances, and check the tables after an hour of updates
	$(SOAK) -run Instances ./postgres
	cd .. && $(SOAK) $(call marked,soak) ./internal/cli/serve ./pkg/drivers/postgres
