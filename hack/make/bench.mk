# Benchmarks, and tests at full scale.

##@ Benchmarks and load

.PHONY: bench
bench: build ## benchmark etcd and both engines for ROUNDS rounds, and print medians and ratios; options: WORKLOAD=, MEMBERS=, DISK=, ENGINE=, PIN=1; BARE=1 adds a bare grpc-go baseline; WORKLOAD=kubernetes-pods also takes PODS=, LAST_PHASE=, SKIP=, INCOMPRESSIBLE=1 and TLS=1; WORKLOAD=aging takes WRITES=; MIB= with CGROUP= limits memory; ALONE=1 omits etcd
	@hack/cluster/kubernetes/binaries.sh etcd etcdutl
	@go build -o bin/ ./hack/bench $(if $(BARE),./hack/bench/bare)
	@bin/bench $(if $(ALONE),,-etcd $(METASTORE_CACHE)/kubernetes/bin/etcd) $(if $(MIB),-memory-mib $(MIB) -cgroup '$(CGROUP)') -metastore bin/metastore -engine '$(or $(ENGINE),$(BOTH_ENGINES))' \
	  -workload '$(or $(WORKLOAD),short)' -rounds $(or $(ROUNDS),$(DEFAULT_BENCH_ROUNDS)) -seconds $(or $(BENCH_SECONDS),2) -members '$(or $(MEMBERS),1)' \
	  $(if $(BARE),-bare bin/bare) -disk '$(or $(DISK),tmpfs)' -client $(or $(CLIENT),lean) -pin=$(if $(PIN),true,false) \
	  -last-phase '$(LAST_PHASE)' -pods $(or $(PODS),50000) -tls=$(if $(filter-out 0,$(TLS)),true,false) \
	  -writes $(or $(WRITES),5000000) -skip '$(SKIP)' -incompressible=$(if $(filter-out 0,$(INCOMPRESSIBLE)),true,false)
BOTH_ENGINES := rocksdb,memory
DEFAULT_BENCH_ROUNDS = $(if $(filter aging small-cluster,$(WORKLOAD)),1,5)

.PHONY: compare-faults
compare-faults: build ## run seeded schedules of faults against etcd and MetaStore, and fail if MetaStore's clients do worse; options: SCHEDULES= (the seeds, 1-30), ENGINE=, PARALLEL=
	@hack/cluster/kubernetes/binaries.sh etcd
	@go build -o bin/ ./hack/bench
	@bin/bench -etcd $(METASTORE_CACHE)/kubernetes/bin/etcd -workload fault-schedule -engine '$(or $(ENGINE),rocksdb)' \
	  -seeds '$(or $(SCHEDULES),1-30)' -parallel $(or $(PARALLEL),2) -out dist/compare-faults

.PHONY: backup-bench
backup-bench: build ## benchmark backing up KEYS keys, concurrent puts, and the restore compared with etcdutl and etcd; options: ROUNDS=, ENGINE=, SCRATCH= (the working directory)
	@hack/build/apt.sh bc curl time
	@hack/cluster/kubernetes/binaries.sh etcd etcdutl
	@ENGINE='$(ENGINE)' SCRATCH='$(SCRATCH)' hack/bench/backup-bench.sh $(or $(KEYS),1000000) $(or $(ROUNDS),3)

.PHONY: recover-bench
recover-bench: build ## compare recovering one key with a full restore, for stores of MEGABYTES (100 1000); SCRATCH= is the working directory
	@hack/build/apt.sh time
	@SCRATCH='$(SCRATCH)' hack/bench/recover-bench.sh $(or $(MEGABYTES),100 1000)

.PHONY: replica-bench
replica-bench: packages kube-assets ## measure a replica's lag at 5,000 writes/s, and the write pause of its promotion, with each of SIZES_MIB (100 and 1000) in etcd
	@for size in $(or $(SIZES_MIB),100 1000); do $(WITH_ROCKSDB) env KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets go test -tags $(ROCKSDB_TAGS) ./server/test/system \
	  -run 'TestReplicaUnderLoad' -v -timeout 0 -count=1 -replica.mib=$$size -member.engine=rocksdb || exit; done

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

.PHONY: large-kubernetes
large-kubernetes: packages kube-assets ## start kube-apiserver on PODS pods (150,000) in a member with 1 GiB while writes continue, with paged lists and with RangeStream
	@$(WITH_ROCKSDB) env KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets go test -tags $(ROCKSDB_TAGS) ./server/test/system \
	  -run 'TestKubeAPIServerStartsOnManyPods' -v -timeout 0 -count=1 -kube.pods=$(or $(PODS),150000)

.PHONY: operator-scale
operator-scale: build-operator test-tools ## measure the operator's memory and API requests with CLUSTERS clusters (200) of MEMBERS members (3), KEYSPACES keyspaces (2000) and their backups; OPERATORS= lists binaries to compare
	@$(WITH_ENVTEST) GOGC=400 go test -tags $(GO_TAGS) ./operator/controller/controllertest -run 'TestSoakController$$' -v -count=1 -timeout 3h \
	  -ginkgo.focus='An operator at scale' -scale.clusters=$(or $(CLUSTERS),200) -scale.members=$(or $(MEMBERS),3) \
	  -scale.keyspaces=$(or $(KEYSPACES),2000) -scale.operators='$(or $(OPERATORS),$(CURDIR)/bin/metastore-operator)'
