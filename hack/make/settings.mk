# The environment, tool paths and compiler flags that all targets share.

# Recipes do not inherit the variables that point servers and clients at the user's own systems, unless
# they are set on make's command line. `make run` does, and a kubeconfig's credential plugin may need its
# cloud's variables.
INHERITED := ETCD_STORAGE_ENGINE $(if $(filter kubeconfig,$(CLUSTER)),AWS_% AZURE_% GCE_% GOOGLE_%)
USER_ENV  := $(filter-out $(INHERITED),$(filter $(addsuffix %,$(shell cat hack/test/userenv/prefixes.txt 2>/dev/null)),$(.VARIABLES)))
$(foreach name,$(USER_ENV),$(if $(filter environment,$(origin $(name))), \
  $(eval unexport $(name)) $(eval run: export $(name) := $$(value $(name)))))

# Tests that `go test` would skip run under make, or fail if a tool is missing; see hack/test/prereq.
export METASTORE_UNDER_MAKE := 1

TOOLS          := $(METASTORE_CACHE)/tools
CONTROLLER_GEN := $(TOOLS)/controller-gen
KUBECONFORM    := $(TOOLS)/kubeconform
PROMTOOL       := $(TOOLS)/promtool
GOTESTSUM      := $(TOOLS)/gotestsum
H2SPEC         := $(TOOLS)/h2spec
# Choose a version that conda-forge has, or CI builds it from source.
LINT_VERSION   := 2.12.2
GOLANGCI_LINT  := $(TOOLS)/golangci-lint-$(LINT_VERSION)/bin/golangci-lint
S3_SERVER      := $(TOOLS)/versitygw
GCS_SERVER     := $(TOOLS)/fake-gcs-server
AZURITE        := $(TOOLS)/azurite/installed
OBJECT_STORES  := $(S3_SERVER) $(GCS_SERVER) $(AZURITE)
ENVTEST        := $(METASTORE_CACHE)/envtest
KREW           := $(TOOLS)/krew
GOVULNCHECK    := $(TOOLS)/govulncheck
BARE_SYSTEM    := $(METASTORE_CACHE)/bare-system
RELEASED_DIR    := $(METASTORE_CACHE)/released/$(RELEASED)/static
RELEASED_SERVER := $(RELEASED_DIR)/metastore
BUILD_RELEASED   = $(WITH_ROCKSDB) ROCKSDB_TAGS='$(ROCKSDB_TAGS)' GO_TAGS='$(GO_TAGS)' STATIC_FLAGS='$(STATIC_FLAGS)' hack/test/released.sh $(RELEASED) $(RELEASED_DIR)
# Each checkout has its own cache. A cached finding names a file of the checkout that produced it, where neither
# this checkout's exclusions nor its nolint directives apply.
LINT           := env GOGC=300 GOLANGCI_LINT_CACHE=$(METASTORE_CACHE)/golangci-lint$(CURDIR) $(GOLANGCI_LINT) run
STAGE          := hack/build/stage.sh
# GO_TEST runs go test and lists the skipped tests with their reasons. go vet runs in `make verify`.
GO_TEST        := $(GOTESTSUM) --format standard-quiet -- -vet=off

# hack/build/rocksdb.sh supplies the cgo flags in place of grocksdb's own. A static binary needs the pure Go
# resolver. Tests and builds use the same tags and cgo flags, so that they share Go's build cache.
GO_TAGS      := netgo,osusergo
ROCKSDB_TAGS := rocksdb,grocksdb_no_link,$(GO_TAGS)
WITH_ROCKSDB := hack/build/rocksdb.sh
STATIC_LINK  := -static -Wl,--gc-sections -lsnappy -lz -lbz2 -llz4 -lzstd
STATIC_FLAGS := -s -w -linkmode=external -extldflags "$(STATIC_LINK)"
export STATIC_LINK

# Binaries and tests are linked without debug information. Not generating it saves an eighth of the
# compile time.
NO_DWARF := -gcflags=all=-dwarf=false
# The go command already runs a compiler on each CPU. With one thread and a larger heap each, they need a
# quarter less CPU time. Unlike the environment, -toolexec does not reach the tests and their servers.
FRUGAL_TOOLS := '-toolexec=env GOMAXPROCS=1 GOGC=400'
override GOFLAGS := $(NO_DWARF) $(FRUGAL_TOOLS) $(filter-out $(NO_DWARF) $(FRUGAL_TOOLS),$(or $(GOFLAGS),$(shell go env GOFLAGS 2>/dev/null)))
CGO_CFLAGS   ?= -O2
CGO_CXXFLAGS ?= -O2
export GOFLAGS CGO_CFLAGS CGO_CXXFLAGS

# `make run` and `make test` use RocksDB if it is available. FIND_ROCKSDB detects it for a sub-make,
# and ROCKSDB=none disables it. All other targets require RocksDB.
FIND_ROCKSDB = ROCKSDB=$(or $(filter none,$(ROCKSDB)),$$(hack/build/find-rocksdb.sh --or-none))
ifeq ($(ROCKSDB),none)
WITH_ENGINES := env CGO_ENABLED=0
ENGINE_TAGS  := $(GO_TAGS)
ENGINES      := the memory engine
else
WITH_ENGINES := $(WITH_ROCKSDB)
ENGINE_TAGS  := $(ROCKSDB_TAGS)
ENGINES      := the memory engine and RocksDB $(ROCKSDB)
endif

# `make image ARCH=arm64` cross-compiles binaries and images for arm64 on amd64, and vice versa. The
# names of cross-compiled files end with the architecture.
HOST_ARCH := $(if $(filter aarch64 arm64,$(shell uname -m)),arm64,amd64)
ARCH      := $(HOST_ARCH)
FOR_ARCH   = hack/build/for-arch.sh $(ARCH)
ARCH_SUFFIX    = $(if $(filter-out $(HOST_ARCH),$(ARCH)),-$(ARCH))
