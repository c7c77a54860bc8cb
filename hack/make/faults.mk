# Long runs of the randomized and fault-injection tests.

##@ Faults and fuzzing

.PHONY: sim
sim: require-go ## simulate SEEDS clusters with injected faults; a failure prints the seed that reproduces it
	@go test -tags $(GO_TAGS) ./server/test/sim -run 'TestSim$$' -v -sim.seeds=$(SEEDS) -timeout 0
SEEDS ?= 1000

.PHONY: faults
faults: test-packages kube-assets ## run CYCLES rounds of kills, power loss, partitions and disk faults against real members, and catch up a member that is REVISIONS behind; STORAGE_ENGINE= selects one engine
	@$(WITH_ROCKSDB) env KUBEBUILDER_ASSETS=$(METASTORE_CACHE)/kubernetes/assets go test -tags $(ROCKSDB_TAGS) ./server/test/system -run 'TestFaults|TestVolume' -v -timeout 0 -count=1 -parallel 2 \
	  -faults.cycles=$(CYCLES) -faults.revisions=$(REVISIONS) -member.engine=$(STORAGE_ENGINE)
CYCLES         ?= 500
REVISIONS      ?= 1000000
STORAGE_ENGINE ?=

.PHONY: standby-faults
standby-faults: require-go ## run a primary and its standby through random faults, restores and switches, for SEEDS seeds from SEED on
	@go test -tags $(GO_TAGS) ./server/rpc/replication -run 'TestRandomStandby$$' -v -count=1 -timeout 0 -standby.seeds=$(SEEDS) -standby.seed=$(SEED)

.PHONY: damage
damage: packages ## flip FLIPS bits in real data directories, one at a time, and check that corruption is detected or repaired, never served; SEED= reproduces a run
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/node -run 'TestDamage$$' -v -damage.flips=$(FLIPS) -damage.seed=$(SEED) -timeout 0 | grep -v ': flip '
FLIPS ?= 1000

.PHONY: metamorphic
metamorphic: packages ## check that OPS operations generated from SEED return the same responses across engines, settings, crashes and snapshots
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/raft/raftgroup -run 'TestMetamorphic$$' -v -timeout 0 -count=1 -metamorphic.ops=$(OPS) -metamorphic.seed=$(SEED)
OPS  ?= 1000000
SEED ?= 0

.PHONY: fuzz
fuzz: require-go ## fuzz each decoder for FUZZ_SECONDS; FUZZ= selects targets by name or directory
	@GO_TAGS=$(GO_TAGS) hack/test/fuzz.sh $(FUZZ_SECONDS)s '$(FUZZ)'
FUZZ_SECONDS ?= 60
FUZZ         ?= .

# The limit is a number of inputs, because a short duration would expire while a target starts its servers.
.PHONY: fuzz-short
fuzz-short: require-go ## fuzz each decoder briefly, without coverage guidance
	@GO_TAGS=$(GO_TAGS) FUZZ_BLIND=1 $(STAGE) 'fuzz: every decoder, briefly' hack/test/fuzz.sh 5000x
