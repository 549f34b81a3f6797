# Settings and rules that Makefile, test/Makefile and bench/Makefile share.

ROOT := $(abspath $(dir $(lastword $(MAKEFILE_LIST))))

# A relative path in a variable starts at the root, whichever Makefile reads it.
path = $(if $(filter /%,$1),$1,$(ROOT)/$1)

# Tools, and the programs that the tests build, are stored here.
export KEELSON_CACHE ?= $(HOME)/.cache/keelson

# Every build omits gRPC's debug pages, which keelson does not serve: see test/packages/size.md.
TAGS := -tags=grpcnotrace

# Tests, linters and tools are compiled as make build compiles, so they share its packages.
# Only tests use Kubernetes' libraries, which compile much faster without optimization.
AS_BUILT := CGO_ENABLED=0 GOFLAGS="$$(go env GOFLAGS) -trimpath $(TAGS) '-gcflags=k8s.io/...=-N -l -dwarf=false' '-gcflags=sigs.k8s.io/...=-N -l -dwarf=false'"

# make lint vets all code. Tests mostly wait, so more of them run at once than there are cores.
# The timeout is for a whole package. In the full tier, several take over 30 minutes beside another job.
TEST_FLAGS := -vet=off -parallel 4 -timeout $(if $(filter gate,$(KEELSON_TIER)),30m,90m) $(if $(V),-v)
# Tests have no network, so their targets build their programs first. CACHED_GOTEST repeats only the packages whose inputs have changed.
CACHED_GOTEST := $(AS_BUILT) '$(ROOT)/.ci/gotest' $(TEST_FLAGS)
GOTEST := $(CACHED_GOTEST) -count=1
# These tests build packages or a Debian system, and so download from the package registries.
ONLINE_GOTEST := $(AS_BUILT) go test $(TEST_FLAGS) -count=1
export PATH := $(PATH):/usr/sbin

.DEFAULT_GOAL := help

.PHONY: help
help:
	@awk -F ':.*## ' '/^[a-z%-]+:.*## / { sub(/%/, "NAME", $$1); printf "  %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# $(call conda,DIRECTORY,PACKAGES,VARIABLE) installs programs. VARIABLE can name them instead.
define conda
@command -v micromamba >/dev/null || { echo "micromamba is missing: install it, or set $3" >&2; exit 1; }
micromamba create -y -q -p $1 -c conda-forge $2
endef

MINIO_VERSION = 2025.01.20
KEELSON_MINIO ?= $(KEELSON_CACHE)/minio-$(MINIO_VERSION)/bin/minio

$(KEELSON_CACHE)/minio-%/bin/minio:
	$(call conda,$(KEELSON_CACHE)/minio-$*,minio-server=$*,KEELSON_MINIO)
