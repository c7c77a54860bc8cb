# MetaStore. `make help` lists the targets.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
MAKEFLAGS += --no-print-directory
.DEFAULT_GOAL := help

# The only place to change the version. `make generate` copies it into the code, the charts and config.
VERSION        ?= 0.4.0
# The commits of the earlier releases, oldest first, and the one that an upgrade test starts from.
RELEASES       := 46f06bc a506f17b 825b350b 19eb3781
RELEASED       ?= $(firstword $(RELEASES))
SERVER_IMAGE   ?= metastore.io/metastore:$(VERSION)
OPERATOR_IMAGE ?= metastore.io/metastore-operator:$(VERSION)
# kubeadm appends /etcd to a repository, and compares tags as semantic versions of etcd.
ETCD_IMAGE     ?= metastore.io/etcd:$(shell sed -n 's/.*EtcdVersion = "\(.*\)"/\1/p' server/rpc/version.go 2>/dev/null)-metastore.$(VERSION)
ETCD_IMAGE     := $(ETCD_IMAGE)
IMAGE_LIMIT_MB := 80
# The base URL of the plugin archives in the krew manifest.
RELEASE_URL    ?= https://metastore.io/releases/v$(VERSION)

# The cache directory for tools and other artifacts that are built once and reused between runs.
METASTORE_CACHE ?= $(HOME)/.cache/metastore
export METASTORE_CACHE VERSION SERVER_IMAGE OPERATOR_IMAGE ETCD_IMAGE

# Recipes do not inherit the variables that point servers and clients at the user's own systems, unless
# they are set on make's command line. `make run` does, and a kubeconfig's credential plugin may need AWS_*.
INHERITED := ETCD_STORAGE_ENGINE $(if $(filter kubeconfig,$(CLUSTER)),AWS_%)
USER_ENV  := $(filter-out $(INHERITED),$(filter $(addsuffix %,$(shell cat hack/test/userenv/prefixes.txt 2>/dev/null)),$(.VARIABLES)))
$(foreach name,$(USER_ENV),$(if $(filter environment,$(origin $(name))), \
  $(eval unexport $(name)) $(eval run: export $(name) := $$(value $(name)))))

TOOLS          := $(METASTORE_CACHE)/tools
CONTROLLER_GEN := $(TOOLS)/controller-gen
KUBECONFORM    := $(TOOLS)/kubeconform
PROMTOOL       := $(TOOLS)/promtool
GOTESTSUM      := $(TOOLS)/gotestsum
GOLANGCI_LINT  := $(TOOLS)/golangci-lint
S3_SERVER      := $(TOOLS)/versitygw
ENVTEST        := $(METASTORE_CACHE)/envtest
KREW           := $(TOOLS)/krew
BARE_SYSTEM    := $(METASTORE_CACHE)/bare-system
RELEASED_DIR    := $(METASTORE_CACHE)/released/$(RELEASED)/static
RELEASED_SERVER := $(RELEASED_DIR)/metastore
BUILD_RELEASED   = $(WITH_ROCKSDB) ROCKSDB_TAGS='$(ROCKSDB_TAGS)' GO_TAGS='$(GO_TAGS)' STATIC_FLAGS='$(STATIC_FLAGS)' hack/test/released.sh $(RELEASED) $(RELEASED_DIR)
LINT           := env GOLANGCI_LINT_CACHE=$(METASTORE_CACHE)/golangci $(GOLANGCI_LINT) run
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
override GOFLAGS := $(NO_DWARF) $(filter-out $(NO_DWARF),$(or $(GOFLAGS),$(shell go env GOFLAGS 2>/dev/null)))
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

MODULES := . hack/tools hack/test/s3server hack/generate/protobuf hack/cluster/kubernetes/src/kube hack/cluster/kubernetes/src/addons
GENERATED := server/rpc/metastorepb api/v1alpha1/zz_generated.deepcopy.go config/crd/bases config/rbac/role.yaml \
             charts/metastore/files hack/build/image/etc/ssl/certs/ca-certificates.crt \
             $(addprefix docs/reference/,crds.md conditions.md commands.md metrics.md) \
             server/rpc/version.go operator/resources/image.go config/manager/manager.yaml $(wildcard charts/*/Chart.yaml)

##@ Run

.PHONY: help
help: ## list the targets
	@awk 'BEGIN {FS = ":.*## "} /^##@ / {printf "\n%s\n", substr($$0, 5)} /^[a-z0-9-]+:.*## / {printf "  %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
	@printf '\nTools and build artifacts are cached in %s\n' '$(METASTORE_CACHE)'

.PHONY: run
run: require-go ## run a member on 127.0.0.1:2379; MEMBER=2 and MEMBER=3 join its cluster; DATA_DIR= sets the data directory
	@$(MAKE) $(FIND_ROCKSDB) build-for-run
	@exec hack/cluster/run.sh '$(MEMBER)' '$(DATA_DIR)'
MEMBER   ?= 1
DATA_DIR ?= $(METASTORE_CACHE)/data

.PHONY: build-for-run
build-for-run:
	@$(STAGE) 'build: bin/metastore, with $(strip $(ENGINES))' $(WITH_ENGINES) go build -tags $(ENGINE_TAGS) -ldflags '-s -w' -o bin/metastore ./server/cmd/metastore

.PHONY: demo
demo: image ## run a three-member cluster on Kubernetes and delete a pod while a client writes; KEEP=1 leaves the cluster running; CLUSTER=kubeconfig uses your test cluster
	@hack/cluster/with-cluster.sh hack/cluster/demo.sh

# A test image with kube-apiserver and etcd, used to run control planes on keyspaces.
KUBE_IMAGE := metastore.test/control-plane:1

.PHONY: control-plane-image
control-plane-image: image
	@hack/cluster/kubernetes/binaries.sh kube etcd
	@bin/mkimage -o dist/control-plane.tar -t $(KUBE_IMAGE) -link /usr/local/bin/kube-apiserver=/usr/local/bin/kube \
	  $(METASTORE_CACHE)/kubernetes/bin/kube:/usr/local/bin/kube $(METASTORE_CACHE)/kubernetes/bin/etcd:/usr/local/bin/etcd

.PHONY: demo-migration
demo-migration: control-plane-image ## move two kube-apiservers from a three-member etcd to MetaStore while clients write and watch; KEEP=1 leaves them running
	@MORE_IMAGES=dist/control-plane.tar KUBE_IMAGE=$(KUBE_IMAGE) E2E_PROCS=1 E2E_FOCUS='A control plane on etcd' $(MAKE) e2e

.PHONY: demo-runaway
demo-runaway: packages kube-assets ## let two clients of a kube-apiserver fill a quota of MIB MiB (8), on etcd and on MetaStore with quota protection, and compare what fails
	@$(WITH_ROCKSDB) env KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets go test -tags $(ROCKSDB_TAGS) ./server/test/system \
	  -run 'TestKubeAPIServerSurvivesRunawayClients' -v -timeout 0 -count=1 -runaway.etcd -runaway.mib=$(or $(MIB),8) -member.engine=rocksdb

.PHONY: tenants
tenants: control-plane-image ## run TENANTS (10) Kubernetes control planes on keyspaces of one cluster, disrupt some of them, and compare their resource usage with a dedicated etcd; KEEP=1 leaves them running
	@command -v curl >/dev/null || hack/build/apt.sh curl
	@MORE_IMAGES=dist/control-plane.tar KUBE_IMAGE=$(KUBE_IMAGE) hack/cluster/with-cluster.sh hack/bench/tenants.sh

##@ Test

.PHONY: test
test: require-go ## run the unit, contract and multi-member tests on both engines, the simulator, and the operator's envtest suite; SOAK=1 adds test-soak
	@hack/build/report.sh $(MAKE) $(FIND_ROCKSDB) test-stages

# This timeout only catches a test package that hangs. Each wait in a test has its own timeout.
TEST_FLAGS ?= -timeout 30m
# Many tests wait for timers or for other processes, so run more packages in parallel than there are
# CPUs.
TEST_PARALLEL ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 2)))
WITH_ENVTEST  := env KUBEBUILDER_ASSETS='$(ENVTEST)'
RUN_TESTS      = $(WITH_ENVTEST) SPEC_PROCESSES=4 $(WITH_ENGINES) $(GO_TEST) -tags $(ENGINE_TAGS) -p $(TEST_PARALLEL) $(TEST_FLAGS)
SOAK_TESTS    := ^TestSoak
QUICK_TESTS    = $(RUN_TESTS) -skip '$(if $(SOAK),,$(SOAK_TESTS)|)$(S3_TESTS)'
# go test starts packages in the order given, so the slowest ones come first.
COMMAND_PACKAGES := ./operator/controller/controllertest ./server/cmd/metastore ./operator/... ./api/... ./hack
SERVER_PACKAGES   = ./server/node ./server/test/differential ./server/backup \
  $$(go list ./server/... ./hack/... | grep -vE '/(server/test/system|server/cmd/metastore|hack|hack/test/install)$$')

.PHONY: test-stages
test-stages: test-tools $(GOTESTSUM)
	@echo 'With an empty build cache, the first results appear after a few minutes of compiling.'
	@$(STAGE) 'test: all packages, with $(strip $(ENGINES))' $(QUICK_TESTS) $(COMMAND_PACKAGES) $(SERVER_PACKAGES)
	@$(STAGE) 'test: a build without RocksDB' env CGO_ENABLED=0 $(GO_TEST) -tags $(GO_TAGS) $(TEST_FLAGS) ./server/store/engine/rocksdb

.PHONY: test-server
test-server: packages $(GOTESTSUM)
	@$(STAGE) 'test: server and repository' $(QUICK_TESTS) $(SERVER_PACKAGES)

.PHONY: test-programs
test-programs: packages test-tools $(GOTESTSUM)
	@$(STAGE) 'test: commands, CRDs and operator' $(QUICK_TESTS) $(COMMAND_PACKAGES)

.PHONY: test-soak
test-soak: packages test-tools $(GOTESTSUM) ## run the long-running TestSoak... tests, which use more seeds and more data and cover the operator's rare paths
	@hack/build/report.sh $(STAGE) 'test: soak' $(RUN_TESTS) -run '$(SOAK_TESTS)' \
	  $$(grep -rl '^func TestSoak' --include='*_test.go' ./api ./hack ./operator ./server | sed 's|/[^/]*$$||' | sort -u)

.PHONY: test-one
test-one: test-tools $(if $(findstring hack/test/install,$(PACKAGE)),artifact-test-tools) $(if $(findstring test/system,$(PACKAGE)),test-packages) ## run the tests of PACKAGE=; TEST= selects a test by name, SPEC= an operator spec by its text
	@$(MAKE) $(FIND_ROCKSDB) test-one-stage

.PHONY: test-one-stage
test-one-stage:
	@$(WITH_ENVTEST) $(WITH_ENGINES) go test -vet=off -tags $(ENGINE_TAGS) $(TEST_FLAGS) -count=1 -v \
	  $(if $(TEST),-run '^$(subst /,$$/^,$(TEST))$$') $(PACKAGE) $(if $(SPEC),-args -ginkgo.focus='$(SPEC)')

.PHONY: test-tools
test-tools: require-go
	@hack/test/envtest.sh '$(ENVTEST)'

.PHONY: test-rocksdb-versions
test-rocksdb-versions: packages ## run the engine tests against each of ROCKSDB_VERSIONS, and test upgrades and rollbacks between them; requires micromamba
	@ROCKSDB_TAGS=$(ROCKSDB_TAGS) hack/test/rocksdb-versions.sh $(ROCKSDB_VERSIONS)
ROCKSDB_VERSIONS ?= 7.8 8.5 9.10 10.9 11.8

.PHONY: test-debian
test-debian: require-go ## test `make run` on a minimal installation of each of DEBIAN_SUITES; requires root
	@for suite in $(DEBIAN_SUITES); do $(STAGE) "test: make run on a minimal Debian $$suite" hack/test/run-on-debian.sh $$suite; done
DEBIAN_SUITES ?= bookworm trixie

# test-install tests the charts, CRDs and documentation with helm and kubectl. It is part of
# test-system rather than test, because its tools take minutes to build.
.PHONY: test-install
test-install: install-test-tools $(GOTESTSUM)
	@$(STAGE) 'test: charts, CRDs and documentation' $(INSTALL_TESTS) -skip '$(RELEASE_TESTS)'
INSTALL_TESTS = $(WITH_ROCKSDB) $(GO_TEST) -tags $(ROCKSDB_TAGS) $(TEST_FLAGS) ./hack/test/install
RELEASE_TESTS := ^TestRelease

.PHONY: install-test-tools
install-test-tools: packages kube-assets $(KUBECONFORM) $(PROMTOOL)

.PHONY: test-release
test-release: ## run what CI leaves out: test-artifacts, test-rocksdb-versions, fuzz-short, conformance, demo-migration, upgrade-test and test-kubeadm
	@hack/test/all.sh $(foreach target,test-artifacts test-rocksdb-versions fuzz-short conformance demo-migration upgrade-test test-kubeadm,'make $(target)')

.PHONY: test-kubeadm
test-kubeadm: etcd-image ## create, migrate, upgrade and reset clusters with the real kubeadm; requires root, and micromamba or KUBEADM_BIN=; SCENARIO= is lifecycle, conversion or migration
	@hack/cluster/kubeadm/test.sh $(SCENARIO)

.PHONY: test-artifacts
test-artifacts: artifact-test-tools $(GOTESTSUM) ## test the release's packages and licenses, the Dockerfile, and the dashboard in a browser
	@$(STAGE) 'test: packages, Dockerfile and dashboard' $(INSTALL_TESTS) -count=1 -run '$(RELEASE_TESTS)'

.PHONY: artifact-test-tools
artifact-test-tools: install-test-tools install-test-packages release-here $(KREW)

# The tests install the release packages in a minimal Debian container, which only root can start.
.PHONY: install-test-packages
install-test-packages:
	@command -v chromium >/dev/null || hack/build/apt.sh chromium
	@hack/build/apt.sh gpg gpg-agent skopeo
	@[ "$$(id -u)" != 0 ] || { hack/build/apt.sh procps systemd-container && $(MAKE) -s $(BARE_SYSTEM); }

# A shallow clone lacks the released commit, so it skips the upgrade test.
.PHONY: test-system
test-system: ## run the installation tests, short versions of faults, overload, large and upgrade-test, and backup tests against a real S3 server
	@hack/build/report.sh $(MAKE) test-system-stages

.PHONY: test-system-stages
test-system-stages: test-packages $(GOTESTSUM) $(S3_SERVER)
	@git cat-file -e '$(RELEASED)^{commit}' 2>/dev/null && $(MAKE) $(RELEASED_SERVER) || [ $$? = 128 ] || exit 1
	@hack/test/beside.sh '$(MAKE) test-install' "hack/test/beside.sh '$(MAKE) test-s3' '$(MAKE) test-members'"

.PHONY: test-s3
test-s3: packages $(GOTESTSUM) $(S3_SERVER)
	@$(STAGE) 'test: backups to S3' $(WITH_ROCKSDB) $(GO_TEST) -tags $(ROCKSDB_TAGS) $(TEST_FLAGS) -run '$(S3_TESTS)' ./server/cmd/metastore
# `make test` skips these tests, because they need an S3 server that takes minutes to build.
S3_TESTS := TestBackup.*S3

.PHONY: test-members
test-members: test-packages kube-assets $(GOTESTSUM)
	@$(STAGE) 'test: clusters under fault injection' env KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets $(WITH_ROCKSDB) $(GO_TEST) -tags $(ROCKSDB_TAGS) $(TEST_FLAGS) -count=1 ./server/test/system/... \
	  -upgrade.from="$$(ls $(RELEASED_SERVER) 2>/dev/null)"

.PHONY: test-emulated
test-emulated: static-packages ## test the engines, the WAL and the on-disk formats on the other architecture (arm64 or amd64), emulated with qemu
	@hack/build/apt.sh qemu-user-static
	@$(STAGE) 'test: engines and WAL on $(EMULATED)' $(GO_TEST_EMULATED) ./server/store/engine/... ./server/raft/wal
	@$(STAGE) 'test: on-disk formats on $(EMULATED)' $(GO_TEST_EMULATED) -run 'Test(Soak)?Golden$$' ./server/node
EMULATED         := $(if $(filter arm64,$(HOST_ARCH)),amd64,arm64)
# Skip the test that re-executes its own binary, which would need qemu to be registered with
# binfmt_misc.
GO_TEST_EMULATED  = $(WITH_ROCKSDB) hack/build/for-arch.sh $(EMULATED) go test -vet=off -tags $(ROCKSDB_TAGS) -ldflags '$(STATIC_FLAGS)' $(TEST_FLAGS) \
  -skip /KilledWhileWriting -exec qemu-$(if $(filter arm64,$(EMULATED)),aarch64,x86_64)-static

.PHONY: upgrade-test
upgrade-test: ## test upgrade from, and rollback to, each of RELEASES: first a cluster with killed and lagging members, then the operator and chart on Kubernetes
	@for commit in $(RELEASES); do $(MAKE) RELEASED=$$commit upgrade-server-test upgrade-operator-test; done

.PHONY: upgrade-server-test
upgrade-server-test: test-packages $(RELEASED_SERVER)
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/test/system -run 'TestRollingUpgrade|TestFinishUpgrade' -v -timeout 30m -count=$(or $(ROUNDS),5) \
	  -upgrade.from=$(RELEASED_SERVER) -member.engine=$(STORAGE_ENGINE)

.PHONY: upgrade-operator-test
upgrade-operator-test: image
	@$(STAGE) 'build: the released version, $(RELEASED)' $(BUILD_RELEASED)
	@bin/mkimage -o dist/released.tar -t $(RELEASED_SERVER_IMAGE) -user 65532:65532 -entrypoint /metastore $(RELEASED_DIR)/metastore:/metastore hack/build/image:/
	@bin/mkimage -o dist/released-operator.tar -t $(RELEASED_OPERATOR_IMAGE) -user 65532:65532 -entrypoint /metastore-operator $(RELEASED_DIR)/metastore-operator:/metastore-operator hack/build/image:/
	@MORE_IMAGES='dist/released.tar dist/released-operator.tar' E2E_FOCUS='an upgrade from the released version' \
	  RELEASED_CHART=$(RELEASED_DIR)/charts/metastore RELEASED_SERVER_IMAGE=$(RELEASED_SERVER_IMAGE) RELEASED_OPERATOR_IMAGE=$(RELEASED_OPERATOR_IMAGE) \
	  $(MAKE) e2e
RELEASED_SERVER_IMAGE   := metastore.test/metastore:released
RELEASED_OPERATOR_IMAGE := metastore.test/metastore-operator:released

.PHONY: e2e
e2e: image release-here $(S3_SERVER) ## run the Ginkgo end-to-end suite on a real Kubernetes cluster; E2E_FOCUS= selects specs by their text
	@$(STAGE) 'e2e: compile' go test -c -tags $(GO_TAGS) -o bin/e2e.test ./e2e
	@go build -tags $(GO_TAGS) -o $(TOOLS)/ginkgo github.com/onsi/ginkgo/v2/ginkgo
	@NODES=4 hack/cluster/with-cluster.sh hack/test/e2e.sh || status=$$?; cat dist/e2e-slowest || true; exit $${status:-0}

.PHONY: e2e-tenants
e2e-tenants: control-plane-image ## run the e2e specs that start ten control planes on keyspaces of one cluster and disrupt some of them
	@MORE_IMAGES=dist/control-plane.tar KUBE_IMAGE=$(KUBE_IMAGE) E2E_FOCUS='Control planes on keyspaces' $(MAKE) e2e

.PHONY: e2e-on-metastore
e2e-on-metastore: ## run the e2e suite on a Kubernetes cluster whose own datastore is a three-member MetaStore cluster
	@STORE=$(CURDIR)/bin/metastore ETCD_STORAGE_ENGINE=$(STORAGE_ENGINE) CLUSTER=local $(MAKE) e2e

.PHONY: conformance
conformance: build conformance-tools ## run the upstream etcd and Kubernetes test suites; KEYSPACE=1 runs them in a keyspace while others are under load; STORAGE_ENGINE= and SERVER=etcd select the server; SUITE=, GROUP= and RUN= select tests
	@$(CONFORMANCE) $(CONFORMANCE_SERVER) -keyspace=$(if $(KEYSPACE),true,false) -suite '$(SUITE)' -group '$(GROUP)' -run '$(RUN)'

.PHONY: conformance-fast
conformance-fast: build conformance-tools ## run the subset of the conformance suites that CI runs, and a smaller one in a keyspace; STORAGE_ENGINE= selects one engine for the former
	@$(CONFORMANCE) -server bin/metastore -engine $(or $(STORAGE_ENGINE),$(BOTH_ENGINES)) -fast
	@$(CONFORMANCE) -server bin/metastore -engine $(BOTH_ENGINES) -fast -keyspace

.PHONY: clients
clients: build ## smoke-test both engines with etcd's Go clients from v3.4 to the current version, two Python clients and Patroni's failover
	@hack/test/old-clients.sh bin/metastore rocksdb memory

.PHONY: sim
sim: require-go ## simulate SEEDS clusters with injected faults; a failure prints the seed that reproduces it
	@go test -tags $(GO_TAGS) ./server/test/sim -run 'TestSim$$' -v -sim.seeds=$(SEEDS) -timeout 0
SEEDS ?= 1000

.PHONY: standby-faults
standby-faults: require-go ## run a primary and its standby through random faults, restores and switches, for SEEDS seeds from SEED on
	@go test -tags $(GO_TAGS) ./server/rpc/replication -run 'TestRandomStandby$$' -v -count=1 -timeout 0 -standby.seeds=$(SEEDS) -standby.seed=$(SEED)

.PHONY: faults
faults: test-packages ## run CYCLES rounds of kills, power loss, partitions and disk faults against real members, and catch up a member that is REVISIONS behind; STORAGE_ENGINE= selects one engine
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/test/system -run 'TestFaults|TestVolume' -v -timeout 0 -count=1 -parallel 2 \
	  -faults.cycles=$(CYCLES) -faults.revisions=$(REVISIONS) -member.engine=$(STORAGE_ENGINE)
CYCLES         ?= 500
REVISIONS      ?= 1000000
STORAGE_ENGINE ?=

.PHONY: overload
overload: packages ## check that a member stays within 1 GiB with 10,000 connections, 1,000 watches, 20 stalled clients and 100 MB/s of puts; CGROUP=/sys/fs/cgroup creates a cgroup there
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/test/system -run 'TestOverload' -v -timeout 0 -count=1 \
	  -overload.conns=10000 -overload.watches=1000 -overload.stalled=20 -overload.mbps=100 -overload.for=30s \
	  -overload.cgroup=$(CGROUP) -member.engine=rocksdb
CGROUP ?=

.PHONY: large
large: packages ## load, compact, read, scan and restart a member with KEYS keys (10,000,000) and MIB MiB of memory (1024); STORAGE_ENGINE= defaults to rocksdb; CGROUP= as for overload
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/test/system -run 'TestLarge' -v -timeout 0 -count=1 \
	  -large.keys=$(or $(KEYS),10000000) -overload.mib=$(or $(MIB),1024) -overload.cgroup=$(CGROUP) -member.engine=$(or $(STORAGE_ENGINE),rocksdb)

.PHONY: replica-bench
replica-bench: packages kube-assets ## measure a replica's lag at 5,000 writes/s, and the write pause of its promotion, with each of SIZES_MIB (100 and 1000) in etcd
	@for size in $(or $(SIZES_MIB),100 1000); do $(WITH_ROCKSDB) env KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets go test -tags $(ROCKSDB_TAGS) ./server/test/system \
	  -run 'TestReplicaUnderLoad' -v -timeout 0 -count=1 -replica.mib=$$size -member.engine=rocksdb || exit; done

.PHONY: large-kubernetes
large-kubernetes: packages kube-assets ## start kube-apiserver on PODS pods (150,000) in a member with 1 GiB while writes continue, with paged lists and with RangeStream
	@$(WITH_ROCKSDB) env KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets go test -tags $(ROCKSDB_TAGS) ./server/test/system \
	  -run 'TestKubeAPIServerStartsOnManyPods' -v -timeout 0 -count=1 -kube.pods=$(or $(PODS),150000)

.PHONY: operator-scale
operator-scale: build-operator test-tools ## measure the operator's memory and API requests with CLUSTERS clusters (200) of MEMBERS members (3), KEYSPACES keyspaces (2000) and their backups; OPERATORS= lists binaries to compare
	@$(WITH_ENVTEST) GOGC=400 go test -tags $(GO_TAGS) ./operator/controller/controllertest -run 'TestSoakController$$' -v -count=1 -timeout 3h \
	  -ginkgo.focus='An operator at scale' -scale.clusters=$(or $(CLUSTERS),200) -scale.members=$(or $(MEMBERS),3) \
	  -scale.keyspaces=$(or $(KEYSPACES),2000) -scale.operators='$(or $(OPERATORS),$(CURDIR)/bin/metastore-operator)'

.PHONY: etcd-snapshots
etcd-snapshots: require-go ## build older etcd versions and record their snapshots as test data
	@GO_TAGS=$(GO_TAGS) hack/generate/etcd-snapshots.sh $(OLD_ETCD)
OLD_ETCD ?= v3.5.35 v3.6.16

.PHONY: allocations
allocations: packages ## record the current allocations per request as the budget that the tests enforce
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/node -run 'TestAllocationsOfRequests$$' -v -count=1 -allocations.write

.PHONY: golden
golden: packages ## record golden data directories for the current format version; those of older versions are not changed
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/node -run 'TestWriteGolden$$' -v -count=1 -golden.write

.PHONY: race
race: test-packages artifact-test-tools $(S3_SERVER) $(GOTESTSUM) ## run all tests with the race detector; RACE= selects packages
	@$(WITH_ROCKSDB) KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets $(GO_TEST) -race -tags $(ROCKSDB_TAGS) -timeout 60m $(RACE)
RACE ?= ./api/... ./hack/... ./operator/... ./server/...

.PHONY: metamorphic
metamorphic: packages ## check that OPS operations generated from SEED return the same responses across engines, settings, crashes and snapshots
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/raft/raftgroup -run 'TestMetamorphic$$' -v -timeout 0 -count=1 -metamorphic.ops=$(OPS) -metamorphic.seed=$(SEED)
OPS  ?= 1000000
SEED ?= 0

.PHONY: fuzz
fuzz: require-go ## fuzz each decoder for FUZZ_SECONDS; FUZZ= selects targets by name or directory
	@GO_TAGS=$(GO_TAGS) hack/test/fuzz.sh $(FUZZ_SECONDS) '$(FUZZ)'
FUZZ_SECONDS ?= 60
FUZZ         ?= .

.PHONY: fuzz-short
fuzz-short: require-go ## fuzz each decoder briefly, without coverage guidance
	@GO_TAGS=$(GO_TAGS) FUZZ_BLIND=1 $(STAGE) 'fuzz: every decoder, briefly' hack/test/fuzz.sh 0.3

.PHONY: damage
damage: packages ## flip FLIPS bits in real data directories, one at a time, and check that corruption is detected or repaired, never served; SEED= reproduces a run
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/node -run 'TestDamage$$' -v -damage.flips=$(FLIPS) -damage.seed=$(SEED) -timeout 0 | grep -v ': flip '
FLIPS ?= 1000

.PHONY: differential
differential: packages ## send OPS random requests to etcd and both engines and compare every response, then repeat with concurrent keyspaces; SEED= sets the seed
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/test/differential -run 'TestSameAnswersAsEtcd(InKeyspaces)?$$' -v -count=1 -timeout 0 -difftest.ops=$(OPS) -difftest.seed=$(SEED)

.PHONY: bench
bench: build ## benchmark etcd and both engines for ROUNDS rounds, and print medians and ratios; options: WORKLOAD=, MEMBERS=, DISK=, ENGINE=, PIN=1; BARE=1 adds a bare grpc-go baseline; WORKLOAD=kubernetes-pods also takes PODS=, LAST_PHASE=, SKIP=, INCOMPRESSIBLE=1 and TLS=1; MIB= with CGROUP= limits memory; ALONE=1 omits etcd
	@hack/cluster/kubernetes/binaries.sh etcd etcdutl
	@go build -o bin/ ./hack/bench $(if $(BARE),./hack/bench/bare)
	@bin/bench $(if $(ALONE),,-etcd $(METASTORE_CACHE)/kubernetes/bin/etcd) $(if $(MIB),-memory-mib $(MIB) -cgroup '$(CGROUP)') -metastore bin/metastore -engine '$(or $(ENGINE),$(BOTH_ENGINES))' \
	  -workload '$(or $(WORKLOAD),short)' -rounds $(or $(ROUNDS),5) -seconds $(or $(BENCH_SECONDS),2) -members '$(or $(MEMBERS),1)' \
	  $(if $(BARE),-bare bin/bare) -disk '$(or $(DISK),tmpfs)' -client $(or $(CLIENT),lean) -pin=$(if $(PIN),true,false) \
	  -last-phase '$(LAST_PHASE)' -pods $(or $(PODS),50000) -tls=$(if $(filter-out 0,$(TLS)),true,false) \
	  -skip '$(SKIP)' -incompressible=$(if $(filter-out 0,$(INCOMPRESSIBLE)),true,false)
BOTH_ENGINES := rocksdb,memory

.PHONY: backup-bench
backup-bench: build ## benchmark backing up KEYS keys, concurrent puts, and the restore compared with etcdutl and etcd; options: ROUNDS=, ENGINE=, SCRATCH= (the working directory)
	@hack/build/apt.sh bc curl time
	@hack/cluster/kubernetes/binaries.sh etcd etcdutl
	@ENGINE='$(ENGINE)' SCRATCH='$(SCRATCH)' hack/bench/backup-bench.sh $(or $(KEYS),1000000) $(or $(ROUNDS),3)

# The directories that contain files which are only compiled without RocksDB.
WITHOUT_ROCKSDB = $(sort $(dir $(shell grep -rlE '^//go:build .*!rocksdb' --include=*.go .)))

.PHONY: format
format: $(GOLANGCI_LINT) ## format the Go code, and wrap lines that exceed 140 columns
	@$(GOLANGCI_LINT) fmt

.PHONY: lint
lint: packages $(GOLANGCI_LINT) ## check formatting, and run vet and the linters; unlike verify, this changes no files
	@$(STAGE) 'verify: format' hack/test/check.sh format
	@$(STAGE) 'verify: scripts' hack/test/check.sh scripts
	@$(STAGE) 'verify: vet and lint' $(WITH_ROCKSDB) $(LINT) --build-tags $(ROCKSDB_TAGS) ./...
	@$(STAGE) 'verify: lint the build without RocksDB' $(LINT) --build-tags $(GO_TAGS) $(WITHOUT_ROCKSDB)

.PHONY: verify
verify: lint $(CONTROLLER_GEN) ## run lint, and check that the modules are tidy and the generated files are up to date
	@$(STAGE) 'verify: modules are tidy' hack/test/check.sh tidy $(MODULES)
	@$(STAGE) 'verify: generated files' hack/test/check.sh generated $(GENERATED)

##@ Build

# controller-gen's pattern for quantities accepts values that Go cannot parse, such as 1e0.5. This sed
# command replaces it; operator/sanitize has the same limits.
QUANTITY_PATTERN := s/(pattern: ).*KMGTPE.*/\1^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$$/

# Kubernetes 1.34 and older accept any integer for the format int32, so this sed command adds its range.
INT32_RANGE := s/^( *)format: int32$$/&\n\1maximum: 2147483647\n\1minimum: -2147483648/

.PHONY: generate
generate: $(CONTROLLER_GEN) ## generate protobuf code, deepcopy functions, CRDs, RBAC, the chart's copies of CRDs, RBAC, alerts and dashboard, the reference pages for CRDs, conditions, commands and metrics, the images' CA bundle, and the copies of VERSION
	@hack/generate/version.sh
	@$(CONTROLLER_GEN) object paths=./api/...
	@$(CONTROLLER_GEN) crd paths=./api/... output:crd:artifacts:config=config/crd/bases
	@sed -E -i.bak -e '$(QUANTITY_PATTERN)' -e '$(INT32_RANGE)' config/crd/bases/*.yaml && rm config/crd/bases/*.bak
	@$(CONTROLLER_GEN) rbac:roleName=metastore-operator 'paths=./operator/controller/...;./operator/cmd/...' output:rbac:artifacts:config=config/rbac
	@rm -rf charts/metastore/files && mkdir -p charts/metastore/files/crds
	@cp config/crd/bases/*.yaml charts/metastore/files/crds/
	@cp config/rbac/role.yaml config/monitoring/pod_monitor.yaml config/monitoring/prometheus_rule.yaml config/monitoring/dashboard.json charts/metastore/files/
	@go run -C hack/generate/protobuf -tags $(GO_TAGS) . $(CURDIR)/server/rpc metastorepb/top.proto metastorepb/upgrades.proto metastorepb/keyspaces.proto metastorepb/groups.proto metastorepb/changes.proto metastorepb/replicas.proto metastorepb/usage.proto
	@go run -tags $(GO_TAGS) ./hack/generate/apireference docs/reference/crds.md config/crd/bases/*.yaml
	@go run -tags $(GO_TAGS) ./hack/generate/conditionreference docs/reference/conditions.md api/v1alpha1
	@go build -tags $(GO_TAGS) -ldflags '-s -w' -o bin/generate/ ./server/cmd/metastore ./operator/cmd/...
	@go run -tags $(GO_TAGS) ./hack/generate/commandreference docs/reference/commands.md bin/generate
	@go test -vet=off -tags $(GO_TAGS) ./hack/generate/metricreference -update
	@go run -tags $(GO_TAGS) ./hack/generate/cabundle hack/build/image/etc/ssl/certs/ca-certificates.crt

.PHONY: version
version: ## print the version
	@echo $(VERSION)

.PHONY: foreign-kinds
foreign-kinds: require-go ## update the test data with the CRDs of the Prometheus operator, Flux and Argo CD, and kubeadm's configuration fields
	@go run -tags $(GO_TAGS) ./hack/generate/foreigncrds hack/test/install/testdata/kinds

# Systems such as Fedora and macOS lack the static libraries, so the server is linked dynamically
# there. Images require a static binary; see static-packages.
.PHONY: build-server
build-server: packages
	@flags='$(STATIC_FLAGS)'; \
	  $(if $(ARCH_SUFFIX),,hack/build/find-rocksdb.sh --or-dynamic $(STATIC_LINK) >/dev/null || flags='-s -w';) \
	  $(STAGE) 'build: bin/metastore$(ARCH_SUFFIX)' $(WITH_ROCKSDB) $(FOR_ARCH) go build -tags $(ROCKSDB_TAGS) -ldflags "$$flags" -o bin/metastore$(ARCH_SUFFIX) ./server/cmd/metastore

.PHONY: build-operator
build-operator: require-go
	@$(STAGE) 'build: bin/metastore-operator$(ARCH_SUFFIX)' env CGO_ENABLED=0 GOARCH=$(ARCH) go build -tags $(GO_TAGS) -ldflags '-s -w' -o bin/metastore-operator$(ARCH_SUFFIX) ./operator/cmd/operator

.PHONY: build
build: build-server build-operator ## build bin/metastore (with RocksDB) and bin/metastore-operator, statically linked where possible; ARCH=arm64 or amd64

# The Dockerfile uses these two targets as well.
.PHONY: server-image-files operator-image-files
server-image-files: static-packages build-server
	@hack/release/licenses.sh dist/licenses/metastore bin/metastore$(ARCH_SUFFIX)
operator-image-files: build-operator
	@hack/release/licenses.sh dist/licenses/metastore-operator bin/metastore-operator$(ARCH_SUFFIX)

.PHONY: plugin
plugin: require-go ## build the kubectl plugin, bin/kubectl-metastore
	@$(STAGE) 'build: bin/kubectl-metastore' env CGO_ENABLED=0 go build -tags $(GO_TAGS) -ldflags '-s -w' -o bin/ ./operator/cmd/kubectl-metastore

.PHONY: etcd-image
etcd-image: server-image-files ## build the image that replaces etcd's under kubeadm, dist/metastore-etcd.tar; ARCH=arm64 or amd64
	@go build -tags $(GO_TAGS) -o bin/mkimage ./hack/build/mkimage
	@bin/mkimage -o dist/metastore-etcd$(ARCH_SUFFIX).tar -t $(ETCD_IMAGE) $(ETCD_IMAGE_FLAGS) bin/metastore$(ARCH_SUFFIX):/metastore hack/build/image:/ dist/licenses/metastore:/licenses
# The programs are hard links, because Kubespray copies them out of the image.
export ETCD_IMAGE_FLAGS := -cmd /usr/local/bin/etcd -workdir /var/lib/etcd $(foreach name,etcd etcdctl etcdutl metastore,-hardlink /usr/local/bin/$(name)=/metastore)

.PHONY: image
image: etcd-image operator-image-files ## build the server, operator and etcd images as docker-archives in dist/, without Docker; ARCH=arm64 or amd64
	@bin/mkimage -o dist/metastore$(ARCH_SUFFIX).tar -t $(SERVER_IMAGE) -user 65532:65532 -entrypoint /metastore -link /usr/local/bin/metastore=/metastore bin/metastore$(ARCH_SUFFIX):/metastore hack/build/image:/ dist/licenses/metastore:/licenses
	@bin/mkimage -o dist/metastore-operator$(ARCH_SUFFIX).tar -t $(OPERATOR_IMAGE) -user 65532:65532 -entrypoint /metastore-operator bin/metastore-operator$(ARCH_SUFFIX):/metastore-operator hack/build/image:/ dist/licenses/metastore-operator:/licenses
	@for f in metastore$(ARCH_SUFFIX) metastore-operator$(ARCH_SUFFIX); do \
	  size=$$(( ($$(stat -c %s dist/$$f.tar) + 999999) / 1000000 )); \
	  echo "dist/$$f.tar: $$size MB (limit $(IMAGE_LIMIT_MB) MB)"; \
	  [ $$size -lt $(IMAGE_LIMIT_MB) ] || { echo "error: dist/$$f.tar exceeds the size limit"; exit 1; }; \
	done

.PHONY: manifest
manifest: kube-assets ## render the operator as a single manifest, dist/metastore.yaml, for kubectl apply --server-side -f
	@mkdir -p dist
	@hack/release/manifest.sh dist/metastore.yaml

.PHONY: release
release: static-packages kube-assets ## build a release in dist/release: binaries, images, Debian packages, plugin, charts, manifests, SBOM and checksums; SIGNING_KEY= signs it
	@$(STAGE) 'release $(VERSION)' $(RELEASE_ENV) hack/release/release.sh dist/release
	@ls -l dist/release

.PHONY: release-here
release-here: static-packages kube-assets ## build a release for the host platform only, in dist/release-here (faster)
	@$(STAGE) 'release $(VERSION) for the host platform' $(RELEASE_ENV) hack/release/release.sh dist/release-here here

.PHONY: release-check
release-check: release ## check that the release is reproducible by rebuilding it from a copy of the sources
	@$(STAGE) 'release: check reproducibility' $(RELEASE_ENV) hack/release/release-check.sh dist/release

RELEASE_ENV = env RELEASE_URL='$(RELEASE_URL)' GO_TAGS='$(GO_TAGS)' ROCKSDB_TAGS='$(ROCKSDB_TAGS)' STATIC_FLAGS='$(STATIC_FLAGS)'

.PHONY: clean
clean: ## remove bin/ and dist/; the cache is kept
	@rm -rf bin dist

# Prerequisites of the targets above.

.PHONY: packages
packages: require-go
	@hack/build/find-rocksdb.sh >/dev/null

.PHONY: static-packages
static-packages: require-go
	@hack/build/find-rocksdb.sh --static $(STATIC_LINK) >/dev/null

# The fault-injection tests use these packages to create file systems and networks.
.PHONY: test-packages
test-packages: packages
	@hack/build/apt.sh e2fsprogs iproute2 mount util-linux

.PHONY: require-go
require-go:
	@command -v go >/dev/null || { echo 'error: Go is not installed, or not on PATH (https://go.dev/dl; see go.mod for the required version)'; exit 1; }

.PHONY: conformance-tools
conformance-tools: require-go
	@hack/build/apt.sh curl
	@hack/cluster/kubernetes/binaries.sh etcd etcdctl etcdutl
	@go build -tags $(GO_TAGS) -o bin/conformance ./hack/test/conformance
ETCD_BIN    := $(METASTORE_CACHE)/kubernetes/bin
CONFORMANCE := bin/conformance -scratch $(METASTORE_CACHE)/conformance -etcdctl $(ETCD_BIN)/etcdctl -etcdutl $(ETCD_BIN)/etcdutl
# SERVER=etcd runs the suites against upstream etcd, which has no storage engine option.
CONFORMANCE_SERVER = $(if $(filter etcd,$(SERVER)),-server $(ETCD_BIN)/etcd,-server $(or $(SERVER),bin/metastore) -engine $(or $(STORAGE_ENGINE),rocksdb))

.PHONY: kube-assets
kube-assets: require-go
	@hack/cluster/kubernetes/binaries.sh testkube testcontrollers etcd etcdctl etcdutl helm

$(CONTROLLER_GEN): hack/tools/go.mod hack/tools/go.sum | require-go
	@$(STAGE) 'tools: controller-gen' go build -C hack/tools -tags $(GO_TAGS) -ldflags '-s -w' -o $(TOOLS)/ sigs.k8s.io/controller-tools/cmd/controller-gen
	@touch $@

$(PROMTOOL):
	@hack/test/promtool.sh $@

# krew is installed separately, because its client-go version conflicts with that of the other
# tools.
$(KREW): | require-go
	@$(STAGE) 'tools: krew' env CGO_ENABLED=0 GOBIN=$(TOOLS) go install -tags $(GO_TAGS) sigs.k8s.io/krew/cmd/krew@v0.4.3

$(BARE_SYSTEM): hack/test/bare-system.sh
	@$(STAGE) 'tools: a minimal Debian root file system' hack/test/bare-system.sh $@ '' systemd,systemd-sysv,passwd,sudo,git,gpgv

$(KUBECONFORM): hack/tools/go.mod hack/tools/go.sum | require-go
	@$(STAGE) 'tools: kubeconform' go build -C hack/tools -tags $(GO_TAGS) -ldflags '-s -w' -o $(TOOLS)/ github.com/yannh/kubeconform/cmd/kubeconform
	@touch $@

$(GOTESTSUM): hack/tools/go.mod hack/tools/go.sum | require-go
	@$(STAGE) 'tools: gotestsum' go build -C hack/tools -tags $(GO_TAGS) -ldflags '-s -w' -o $(TOOLS)/ gotest.tools/gotestsum
	@touch $@

$(GOLANGCI_LINT): hack/tools/go.mod hack/tools/go.sum | require-go
	@$(STAGE) 'tools: golangci-lint (once, about 4 minutes on two cores)' go build -C hack/tools -tags $(GO_TAGS) -ldflags '-s -w' -o $(TOOLS)/ github.com/golangci/golangci-lint/v2/cmd/golangci-lint
	@touch $@

$(RELEASED_SERVER): | static-packages
	@$(STAGE) 'build: the released server, $(RELEASED)' $(BUILD_RELEASED) server

$(S3_SERVER): hack/test/s3server/go.mod hack/test/s3server/go.sum | require-go
	@$(STAGE) 'tools: an S3 server for tests (once, about 3 minutes on two cores)' go build -C hack/test/s3server -tags $(GO_TAGS) -ldflags '-s -w' -o $(TOOLS)/ github.com/versity/versitygw/cmd/versitygw
	@touch $@
