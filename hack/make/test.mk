# The stages of `make test`, and the other suites that need no Kubernetes cluster.

##@ Test suites

# This timeout only catches a test package that hangs. Each wait in a test has its own timeout.
TEST_FLAGS ?= -timeout 30m
# Many tests wait for timers or for other processes, so run more packages in parallel than there are
# CPUs.
TEST_PARALLEL ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 2)))
WITH_ENVTEST  := env KUBEBUILDER_ASSETS='$(ENVTEST)'
RUN_TESTS      = $(WITH_ENVTEST) SPEC_PROCESSES=4 $(WITH_ENGINES) $(GO_TEST) -tags $(ENGINE_TAGS) -p $(TEST_PARALLEL) $(TEST_FLAGS)
SOAK_TESTS    := ^TestSoak
QUICK_TESTS    = $(RUN_TESTS) -skip '$(if $(SOAK),,$(SOAK_TESTS)|)$(OBJECT_STORE_TESTS)'
# go test starts packages in the order given, so the slowest ones come first.
COMMAND_PACKAGES := ./operator/controller/controllertest ./server/cmd/metastore ./operator/... ./api/... ./hack
SERVER_PACKAGES   = ./server/node ./server/test/differential ./server/backup $(if $(SOAK),$(TOOL_PACKAGES)) \
  $$(go list ./server/... | grep -vE '/server/(test/system|cmd/metastore)$$') ./hack/test/serverconfig
# A change to the product rarely breaks the tests of the tools, so they run with the soak tests.
TOOL_PACKAGES     = $$(go list ./hack/... | grep -vE '/hack(/test/install)?$$')

# Randomized tests have fixed seeds, except in these targets; see hack/test/testseed.
$(if $(SOAK),test-stages test-server test-programs) test-soak race sim damage metamorphic differential: export TEST_SEED ?= random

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

# test-one installs what the package needs. The object stores take minutes to build, so it leaves them out if TEST=
# names a test that does not use them.
OBJECT_STORE_PACKAGE = $(filter %/cmd/metastore %/backup/destination,$(PACKAGE:/=))
USES_OBJECT_STORES   = $(if $(TEST),$(findstring S3,$(TEST))$(findstring Emulated,$(TEST)),$(OBJECT_STORE_PACKAGE))
TEST_ONE_TOOLS       = $(if $(findstring hack/test/install,$(PACKAGE)),artifact-test-tools) \
  $(if $(findstring test/system,$(PACKAGE)),member-test-tools) $(if $(USES_OBJECT_STORES),$(OBJECT_STORES))

.PHONY: test-one-stage
test-one-stage: $(TEST_ONE_TOOLS)
	@$(WITH_ENVTEST) $(WITH_ENGINES) go test -vet=off -tags $(ENGINE_TAGS) $(TEST_FLAGS) -count=1 -v \
	  $(if $(TEST),-run '^$(subst /,$$/^,$(TEST))$$') $(PACKAGE) $(if $(SPEC),-args -ginkgo.focus='$(SPEC)')

.PHONY: test-soak
test-soak: packages test-tools $(GOTESTSUM) ## run the long-running TestSoak... tests, which use more seeds and more data and cover the operator's rare paths, the randomized tests with new seeds, and the tests of the tools in hack
	@hack/build/report.sh $(STAGE) 'test: soak' $(RUN_TESTS) -run '$(SOAK_TESTS)' \
	  $(call packages_with,^func TestSoak)
	@hack/build/report.sh $(STAGE) 'test: new seeds, and the tools' $(RUN_TESTS) -count=1 -skip '$(SOAK_TESTS)|TestController|$(OBJECT_STORE_TESTS)' \
	  $(call packages_with,testseed\.|enginetest\.Run) $(TOOL_PACKAGES)
packages_with = $$(grep -rlE '$(1)' --include='*_test.go' ./api ./hack ./operator ./server | sed 's|/[^/]*$$||' | sort -u)

# A shallow clone lacks the released commit, so it skips the upgrade test.
.PHONY: test-system
test-system: ## run the installation tests, short versions of faults, overload, large and upgrade-test, and backup tests against an S3 server and emulators of Azure and Google Cloud Storage
	@hack/build/report.sh $(MAKE) test-system-stages

.PHONY: test-system-stages
test-system-stages: test-packages $(GOTESTSUM) $(OBJECT_STORES)
	@git cat-file -e '$(RELEASED)^{commit}' 2>/dev/null && $(MAKE) $(RELEASED_SERVER) || [ $$? = 128 ] || exit 1
	@hack/test/beside.sh '$(MAKE) test-install' "hack/test/beside.sh '$(MAKE) test-object-stores' '$(MAKE) test-members'"

# test-install tests the charts, CRDs and documentation with helm and kubectl. It is part of
# test-system rather than test, because its tools take minutes to build.
.PHONY: test-install
test-install: install-test-tools $(GOTESTSUM)
	@$(STAGE) 'test: charts, CRDs and documentation' $(INSTALL_TESTS) -skip '$(RELEASE_TESTS)'
INSTALL_TESTS = $(WITH_ROCKSDB) $(GO_TEST) -tags $(ROCKSDB_TAGS) $(TEST_FLAGS) ./hack/test/install
RELEASE_TESTS := ^TestRelease

.PHONY: test-s3
test-s3: test-object-stores

.PHONY: test-object-stores
test-object-stores: packages $(GOTESTSUM) $(OBJECT_STORES)
	@$(STAGE) 'test: backups to object stores' $(WITH_ROCKSDB) $(GO_TEST) -tags $(ROCKSDB_TAGS) $(TEST_FLAGS) -run '$(OBJECT_STORE_TESTS)' ./server/cmd/metastore ./server/backup/destination
# `make test` skips these tests, because their servers take minutes to build, and Azurite needs Node.js.
OBJECT_STORE_TESTS := TestBackup.*S3|TestEmulated

.PHONY: test-members
test-members: member-test-tools $(GOTESTSUM)
	@$(STAGE) 'test: clusters under fault injection' env KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets $(WITH_ROCKSDB) $(GO_TEST) -tags $(ROCKSDB_TAGS) $(TEST_FLAGS) -count=1 ./server/test/system/... \
	  -upgrade.from="$$(ls $(RELEASED_SERVER) 2>/dev/null)"

# Some packages run a dozen or more tests at once, because those mostly wait. With the race detector they are
# CPU-bound and would miss their deadlines, so -parallel overrides that. Ginkgo rejects the flag, but does not
# see it with SPEC_PROCESSES. By default, each of the many commands that the tests run would sleep for a
# second as it exits.
.PHONY: race
race: member-test-tools $(OBJECT_STORES) $(GOTESTSUM) ## run the tests with the race detector; RACE= selects packages
	@$(WITH_ROCKSDB) KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets SPEC_PROCESSES=2 GORACE=atexit_sleep_ms=0 $(GO_TEST) -race -tags $(ROCKSDB_TAGS) -timeout 60m -parallel 4 $(RACE)
# The installation tests are left out: their servers are separate binaries without the race detector.
RACE ?= ./operator/controller/controllertest $$(go list ./server/... ./operator/... ./api/... ./hack/... | grep -v /hack/test/install)

# The memory engine spares race-short from compiling the RocksDB bindings again. Its tests must not assert
# latencies or memory use.
.PHONY: race-short
race-short: $(GOTESTSUM) ## run clusters of real members under load with the race detector, on the memory engine
	@$(STAGE) 'test: members with the race detector' $(GO_TEST) $(RACE_SHORT_FLAGS) -parallel 2 -run '^Test($(RACE_SHORT_TESTS))$$'
RACE_SHORT_FLAGS  = -race -tags $(GO_TAGS) $(TEST_FLAGS) -count=1 ./server/test/system
RACE_SHORT_TESTS := MixedLoadSurvivesRestarts|FaultsKill|LaggingMemberGetsSnapshot|GrowAndShrink

# CI fills the build cache for race-short while other suites wait.
.PHONY: race-short-build
race-short-build: require-go
	@$(STAGE) 'build: members with the race detector' go test -vet=off $(RACE_SHORT_FLAGS) -run '^$$'

.PHONY: test-release
test-release: ## run what CI leaves out: test-artifacts, race, test-rocksdb-versions, fuzz-short, conformance, compare-faults, demo-migration, e2e-recover, upgrade-test and test-kubeadm
	@hack/test/all.sh $(foreach target,test-artifacts race test-rocksdb-versions fuzz-short conformance compare-faults demo-migration e2e-recover upgrade-test test-kubeadm,'make $(target)')

.PHONY: test-artifacts
test-artifacts: artifact-test-tools $(GOTESTSUM) ## test the release's packages and licenses, the Dockerfile, and the dashboard in a browser
	@$(STAGE) 'test: packages, Dockerfile and dashboard' $(INSTALL_TESTS) -count=1 -run '$(RELEASE_TESTS)'
