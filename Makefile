# make help lists the targets.

include common.mk

MODULE  := github.com/keelson-io/keelson
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo devel)
COMMIT  ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
LDFLAGS := -s -w -X $(MODULE)/internal/base/version.version=$(VERSION) -X $(MODULE)/internal/base/version.commit=$(COMMIT)

# SQLite, translated from C, manages its own memory, in which the race detector finds
# nothing. So its code is built without the detector, which would take half of the time.
# The cipher below bcrypt only computes.
RACE_FLAGS := -gcflags='modernc.org/sqlite/lib=-race=false -d=checkptr=0' -gcflags='golang.org/x/crypto/blowfish=-race=false'

GOLANGCI_VERSION := 2.12.2
GOLANGCI := $(KEELSON_CACHE)/golangci-lint-$(GOLANGCI_VERSION)/bin/golangci-lint
NFPM_VERSION := v2.48.0
NFPM := $(KEELSON_CACHE)/bin/nfpm-$(NFPM_VERSION)/nfpm
CYCLONEDX_VERSION := v1.10.0
CYCLONEDX := $(KEELSON_CACHE)/bin/cyclonedx-$(CYCLONEDX_VERSION)/cyclonedx-gomod

# How long each fuzz target runs in fuzz-short: inputs (20000x) or time (10m).
FUZZTIME ?= 20000x

.PHONY: build
build: ## build bin/keelson, one static file
	CGO_ENABLED=0 go build -trimpath $(TAGS) -ldflags '$(LDFLAGS)' -o bin/keelson .

# A terminal that uses make cluster or make demo has these, and no test may reach that data.
unexport KUBECONFIG KEELSON_CONFIG_FILE ETCDCTL_ENDPOINTS

.PHONY: cluster
cluster: build ## run keelson with a real kube-apiserver and controller manager; its data is in CLUSTER_DIR (~/.keelson-cluster)
	@cd test/harness && CGO_ENABLED=0 go build -trimpath -ldflags '-s -w' -o ../../bin/keelson-cluster ./cmd/cluster
	@exec bin/keelson-cluster

.PHONY: demo
demo: build ## try undo and the web UI on a made-up incident
	@CGO_ENABLED=0 go build -trimpath $(TAGS) -ldflags '-s -w' -o bin/keelson-demo ./internal/demo
	@exec bin/keelson-demo

# kubeadm builds the name of the image from its imageRepository, "etcd" and its imageTag. It
# reads the tag as a version of etcd, and ignores the part after the underscore.
IMAGE ?= bin/keelson-image.tar
IMAGE_REPOSITORY ?= localhost/keelson
IMAGE_TAG ?= $(shell sed -n 's/^const Etcd = "\(.*\)"/\1/p' internal/base/version/version.go)_keelson-$(VERSION)
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
KINE_IMAGE = $(basename $(IMAGE))-kine.tar
PACK_IMAGE = cd image && go run . -programs $(CURDIR)/bin/image -license $(CURDIR)/LICENSE \
	-version '$(VERSION)' -commit '$(COMMIT)' -created $(SOURCE_DATE_EPOCH)

.PHONY: image
image: ## build the container images for amd64 and arm64, into bin
	@set -e; export GOWORK=off CGO_ENABLED=0 GOOS=linux GOFLAGS='-trimpath -buildvcs=false $(TAGS)'; \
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
RELEASE = TAGS='$(TAGS)' LDFLAGS='$(LDFLAGS)' SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) NFPM='$(NFPM)' packaging/release.sh
PLATFORMS ?= linux/amd64 linux/arm64 linux/arm linux/riscv64 darwin/amd64 darwin/arm64
CHECKSUMS = cd bin/release && LC_ALL=C sh -c 'sha256sum -- keelson*' > SHA256SUMS

.PHONY: release
release: image $(NFPM) $(CYCLONEDX) ## build archives, packages, the image and checksums for all platforms, into bin/release
	CYCLONEDX='$(CYCLONEDX)' $(RELEASE) $(PLATFORMS)
	cp $(IMAGE) bin/release/keelson-image.tar
	cp $(KINE_IMAGE) bin/release/keelson-image-kine.tar
	$(CHECKSUMS)

.PHONY: packages nfpm
nfpm: $(NFPM)
packages: $(NFPM) ## build the archive and the packages for this machine, into bin/release
	$(RELEASE) $$(go env GOOS)/$$(go env GOARCH)
	$(CHECKSUMS)

# -short makes rapid try fewer random cases. Tests wait much of the time, so it takes many packages to keep two cores busy;
# fewer run at once when they start database servers. GOGC speeds up the linker, but would turn off the server's own policy.
.PHONY: test
test: export KEELSON_TIER ?= quick
test: ## run the quick tests, which need only Go, and skip unchanged packages; KEELSON_TIER=gate or full runs more
	$(CACHED_GOTEST) -p $(if $(filter quick,$(KEELSON_TIER)),6,3) -toolexec 'env GOGC=300' \
		$(if $(filter quick gate,$(KEELSON_TIER)),-short) ./...

.PHONY: race race-databases
race: export KEELSON_TIER ?= full
race: ## run all tests of this module with the race detector
	.ci/gotest $(TEST_FLAGS) -count=1 -p 2 -short -trimpath -race $(RACE_FLAGS) ./...

race-databases: race

.PHONY: stress
stress: ## repeat the tests changed since BASE (HEAD) COUNT (20) times under CPU load
	$(AS_BUILT) .ci/stress $(or $(BASE),HEAD) $(or $(COUNT),20)

# test/dashboard compiles Grafana's SDK, and test/embedding all of kine. The jobs that test them lint them.
LINT_MODULES ?= . test test/harness test/api test/apiserver internal/kube/object/generate bench image

# In one workspace, the dependencies that the modules share are analyzed once. A single module gets none,
# because a workspace also loads the old genproto that kine's dependencies name.
# The linter's cache has absolute paths, so another checkout's entries can raise false findings.
.PHONY: lint
lint: export GOLANGCI_LINT_CACHE = $(KEELSON_CACHE)/lint$(CURDIR)
lint: RUN_LINTER = $(AS_BUILT) GOGC=400 GOMEMLIMIT=6GiB $(GOLANGCI) run --allow-parallel-runners
lint: $(GOLANGCI) ## check formatting, and run go vet and the other linters
	go mod tidy -diff
ifeq ($(words $(LINT_MODULES)),1)
	cd $(LINT_MODULES) && $(RUN_LINTER) ./...
else
	work=$$(mktemp -d) && trap 'rm -r "$$work"' EXIT && export GOWORK=$$work/go.work && go work init $(abspath $(LINT_MODULES)) && \
		$(RUN_LINTER) $(LINT_MODULES:%=./%/...)
endif

DEADCODE := $(KEELSON_CACHE)/deadcode-v0.54.0/deadcode

.PHONY: unreachable
unreachable: $(DEADCODE) ## fail if the program has code that it cannot reach
	$(AS_BUILT) .ci/unreachable $<

$(DEADCODE):
	cd / && GOBIN=$(@D) $(AS_BUILT) go install golang.org/x/tools/cmd/deadcode@v0.54.0

# Compiling the linter takes minutes, so a ready-made one comes first.
$(GOLANGCI):
	command -v micromamba >/dev/null && micromamba create -y -q -p $(dir $(@D)) -c conda-forge golangci-lint=$(GOLANGCI_VERSION) || \
		(cd / && GOBIN=$(@D) $(AS_BUILT) GOGC=300 go install -ldflags '-s -w' github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$(GOLANGCI_VERSION))

$(NFPM):
	cd / && GOBIN=$(dir $@) $(AS_BUILT) GOGC=300 go install -ldflags '-s -w' github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)

$(CYCLONEDX):
	cd / && GOBIN=$(dir $@) $(AS_BUILT) GOGC=300 go install github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@$(CYCLONEDX_VERSION)

.PHONY: check
check: build lint test ## build, lint and test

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

.PHONY: kubernetes-table
kubernetes-table: ## regenerate the table of Kubernetes' kinds
	cd internal/kube/object/generate && go run . ../table.json.gz

.PHONY: reference
reference: ## generate the manual's lists of commands, settings, status codes, automatic actions and metrics from the code
	go test ./internal/cli/root ./internal/health ./internal/automatic -run '^TestReference$$' -update
	cd test && go test ./monitoring -run '^TestPrometheus$$' -update

MDBOOK_VERSION := 0.5.2
KEELSON_MDBOOK ?= $(KEELSON_CACHE)/mdbook-$(MDBOOK_VERSION)/bin/mdbook
MERMAID_VERSION := 12.4.0
MERMAID_SHA256 := 3cdf7c097d6c27ff134023e2ee41289663f35382a1b5591295d82df43bcce97b
KEELSON_MERMAID ?= $(KEELSON_CACHE)/mermaid-$(MERMAID_VERSION)/package
# The tests build other pages into other directories. The build empties SITE_TO.
SITE_FROM := docs
SITE_ALSO := bench/README.md bench/plots
SITE_TO := bin/site

.PHONY: site test-site
site: $(KEELSON_MDBOOK) $(KEELSON_MERMAID) ## build the manual's website into bin/site, and check its links
	$(AS_BUILT) go run ./internal/site -docs $(SITE_FROM) -also '$(SITE_ALSO)' -out $(SITE_TO) -repository https://$(MODULE) \
		-mdbook $(abspath $(KEELSON_MDBOOK)) -mermaid $(KEELSON_MERMAID)

test-site: $(KEELSON_MDBOOK) $(KEELSON_MERMAID)
	cd test && $(GOTEST) ./site

$(KEELSON_CACHE)/mdbook-%/bin/mdbook:
	$(call conda,$(KEELSON_CACHE)/mdbook-$*,mdbook=$*,KEELSON_MDBOOK)

# This is Mermaid's own build in a single file.
$(KEELSON_CACHE)/mermaid-%/package:
	@command -v npm >/dev/null || { echo "npm is missing: install it, or set KEELSON_MERMAID" >&2; exit 1; }
	mkdir -p $(@D)
	cd $(@D) && archive=$$(npm pack --loglevel=error @mermaid-js/tiny@$*) && \
		echo "$(MERMAID_SHA256)  $$archive" | sha256sum -c - && tar -xzf "$$archive"

.PHONY: transcripts
transcripts: ## regenerate the expected output of commands in testdata; review the diff afterwards
	KEELSON_UPDATE=1 go test -count=1 -parallel 4 $$(grep -rl 'testaid.Transcript(' --include='*_test.go' ./pkg ./internal | xargs -n 1 dirname | sort -u)

.PHONY: proto
proto: ## regenerate the code of keelson's own gRPC service; needs protoc
	mkdir -p $(KEELSON_CACHE)/bin
	go build -o $(KEELSON_CACHE)/bin/ google.golang.org/protobuf/cmd/protoc-gen-go
	cd / && GOBIN=$(KEELSON_CACHE)/bin GOFLAGS=-mod=mod go install google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.0
	PATH="$(KEELSON_CACHE)/bin:$$PATH" protoc --go_out=. --go_opt=paths=source_relative \
		--go-grpc_out=. --go-grpc_opt=paths=source_relative internal/history/historypb/*.proto

test-%: ## run a suite against real programs; make -C test lists them
	$(MAKE) -C test $(WITH_$*) $*

WITH_contract := harness
WITH_crash := sqlite
WITH_postgres := on-postgres

soak-%: ## run a suite for an hour or more
	$(MAKE) -C test $@

.PHONY: bench
bench: ## compare keelson with etcd and kine (10 minutes)
	$(MAKE) -C bench quick

bench-%: ## run one benchmark; make -C bench lists them
	$(MAKE) -C bench $*

.PHONY: clean
clean: ## remove everything that was built
	rm -rf bin
