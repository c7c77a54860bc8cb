# Tests against etcd, its clients, earlier releases and other platforms.

##@ Compatibility

.PHONY: conformance
conformance: build conformance-tools ## run the upstream etcd and Kubernetes test suites; KEYSPACE=1 runs them in a keyspace while others are under load; STORAGE_ENGINE= and SERVER=etcd select the server; SUITE=, GROUP= and RUN= select tests
	@$(CONFORMANCE) $(CONFORMANCE_SERVER) -keyspace=$(if $(KEYSPACE),true,false) -suite '$(SUITE)' -group '$(GROUP)' -run '$(RUN)'

.PHONY: conformance-fast
conformance-fast: build conformance-tools ## run the subset of the conformance suites that CI runs, and a smaller one in a keyspace; STORAGE_ENGINE= selects one engine for the former
	@$(CONFORMANCE) -server bin/metastore -engine $(or $(STORAGE_ENGINE),$(BOTH_ENGINES)) -fast
	@$(CONFORMANCE) -server bin/metastore -engine $(BOTH_ENGINES) -fast -keyspace

.PHONY: conformance-tools
conformance-tools: require-go
	@hack/build/apt.sh curl
	@hack/cluster/kubernetes/binaries.sh etcd etcdctl etcdutl
	@go build -tags $(GO_TAGS) -o bin/conformance ./hack/test/conformance
ETCD_BIN    := $(METASTORE_CACHE)/kubernetes/bin
CONFORMANCE := bin/conformance -scratch $(METASTORE_CACHE)/conformance -etcdctl $(ETCD_BIN)/etcdctl -etcdutl $(ETCD_BIN)/etcdutl
# SERVER=etcd runs the suites against upstream etcd, which has no storage engine option.
CONFORMANCE_SERVER = $(if $(filter etcd,$(SERVER)),-server $(ETCD_BIN)/etcd,-server $(or $(SERVER),bin/metastore) -engine $(or $(STORAGE_ENGINE),rocksdb))

.PHONY: differential
differential: packages ## send OPS random requests to etcd and both engines and compare every response, then repeat with concurrent keyspaces; SEED= sets the seed
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/test/differential -run 'TestSameAnswersAsEtcd(InKeyspaces)?$$' -v -count=1 -timeout 0 -difftest.ops=$(OPS) -difftest.seed=$(SEED)

.PHONY: clients
clients: build ## smoke-test both engines with etcd's Go clients from v3.4 to the current version, two Python clients and Patroni's failover
	@hack/test/old-clients.sh bin/metastore rocksdb memory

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

.PHONY: test-rocksdb-versions
test-rocksdb-versions: packages ## run the engine tests against each of ROCKSDB_VERSIONS, and test upgrades and rollbacks between them; requires micromamba
	@ROCKSDB_TAGS=$(ROCKSDB_TAGS) hack/test/rocksdb-versions.sh $(ROCKSDB_VERSIONS)
ROCKSDB_VERSIONS ?= 7.8 8.5 9.10 10.9 11.8

.PHONY: test-debian
test-debian: require-go ## test `make run` on a minimal installation of each of DEBIAN_SUITES; requires root
	@for suite in $(DEBIAN_SUITES); do $(STAGE) "test: make run on a minimal Debian $$suite" hack/test/run-on-debian.sh $$suite; done
DEBIAN_SUITES ?= bookworm trixie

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
