# MetaStore. `make help` lists the targets. The everyday ones are in this file, and the rest in hack/make.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
MAKEFLAGS += --no-print-directory
.DEFAULT_GOAL := help

# The only place to change the version. `make generate` copies it into the code, the charts and config.
VERSION        ?= 0.5.0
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

include hack/make/settings.mk

##@ Everyday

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

.PHONY: demo
demo: image ## run a three-member cluster on Kubernetes and delete a pod while a client writes; KEEP=1 leaves the cluster running; CLUSTER=kubeconfig uses your test cluster
	@hack/cluster/with-cluster.sh hack/cluster/demo.sh

.PHONY: build
build: build-server build-operator ## build bin/metastore (with RocksDB) and bin/metastore-operator, statically linked where possible; ARCH=arm64 or amd64

.PHONY: image
image: etcd-image operator-image-files ## build the server, operator and etcd images as docker-archives in dist/, without Docker; ARCH=arm64 or amd64
	@bin/mkimage -o dist/metastore$(ARCH_SUFFIX).tar -t $(SERVER_IMAGE) -user 65532:65532 -entrypoint /metastore -link /usr/local/bin/metastore=/metastore bin/metastore$(ARCH_SUFFIX):/metastore hack/build/image:/ dist/licenses/metastore:/licenses
	@bin/mkimage -o dist/metastore-operator$(ARCH_SUFFIX).tar -t $(OPERATOR_IMAGE) -user 65532:65532 -entrypoint /metastore-operator bin/metastore-operator$(ARCH_SUFFIX):/metastore-operator hack/build/image:/ dist/licenses/metastore-operator:/licenses
	@for f in metastore$(ARCH_SUFFIX) metastore-operator$(ARCH_SUFFIX); do \
	  size=$$(( ($$(stat -c %s dist/$$f.tar) + 999999) / 1000000 )); \
	  echo "dist/$$f.tar: $$size MB (limit $(IMAGE_LIMIT_MB) MB)"; \
	  [ $$size -lt $(IMAGE_LIMIT_MB) ] || { echo "error: dist/$$f.tar exceeds the size limit"; exit 1; }; \
	done

.PHONY: test
test: require-go ## run the unit, contract and multi-member tests on both engines, the simulator, and the operator's envtest suite; SOAK=1 adds test-soak, and draws new seeds
	@hack/build/report.sh $(MAKE) $(FIND_ROCKSDB) test-stages

.PHONY: test-one
test-one: test-tools ## run the tests of PACKAGE=; TEST= selects a test by name, SPEC= an operator spec by its text
	@$(MAKE) $(FIND_ROCKSDB) test-one-stage

.PHONY: e2e
e2e: image release-here $(S3_SERVER) ## run the Ginkgo end-to-end suite on a real Kubernetes cluster; E2E_FOCUS= selects specs by their text
	@$(STAGE) 'e2e: compile' go test -c -tags $(GO_TAGS) -o bin/e2e.test ./e2e
	@go build -tags $(GO_TAGS) -o $(TOOLS)/ginkgo github.com/onsi/ginkgo/v2/ginkgo
	@NODES=4 VOLUMES=25 hack/cluster/with-cluster.sh hack/test/e2e.sh || status=$$?; cat dist/e2e-slowest || true; exit $${status:-0}

# controller-gen's pattern for quantities accepts values that Go cannot parse, such as 1e0.5. This sed
# command replaces it; operator/sanitize has the same limits.
QUANTITY_PATTERN := s/(pattern: ).*KMGTPE.*/\1^[+-]?([0-9]{1,64}([.][0-9]{0,64})?|[.][0-9]{1,64})([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,3})?$$/

# Kubernetes 1.34 and older accept any integer for the format int32, so this sed command adds its range.
INT32_RANGE := s/^( *)format: int32$$/&\n\1maximum: 2147483647\n\1minimum: -2147483648/

PROTO_FILES = $(patsubst server/rpc/%,%,$(sort $(wildcard server/rpc/metastorepb/*.proto)))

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
	@go run -C hack/generate/protobuf -tags $(GO_TAGS) . $(CURDIR)/server/rpc $(PROTO_FILES)
	@go run -tags $(GO_TAGS) ./hack/generate/apireference docs/reference/crds.md config/crd/bases/*.yaml
	@go run -tags $(GO_TAGS) ./hack/generate/conditionreference docs/reference/conditions.md api/v1alpha1
	@go build -tags $(GO_TAGS) -ldflags '-s -w' -o bin/generate/ ./server/cmd/metastore ./operator/cmd/...
	@go run -tags $(GO_TAGS) ./hack/generate/commandreference docs/reference/commands.md bin/generate
	@go test -vet=off -tags $(GO_TAGS) ./hack/generate/metricreference -update
	@go run -tags $(GO_TAGS) ./hack/generate/cabundle hack/build/image/etc/ssl/certs/ca-certificates.crt

.PHONY: format
format: $(GOLANGCI_LINT) ## format the Go code, and wrap lines that exceed 140 columns
	@$(GOLANGCI_LINT) fmt

# The directories that contain files which are only compiled without RocksDB.
WITHOUT_ROCKSDB = $(sort $(dir $(shell grep -rlE '^//go:build .*!rocksdb' --include=*.go .)))

.PHONY: lint
lint: lint-packages $(GOLANGCI_LINT) ## check formatting, and run shellcheck, vet and the Go linters; unlike verify, this changes no files
	@$(STAGE) 'verify: format' hack/test/check.sh format
	@$(STAGE) 'verify: scripts' hack/test/check.sh scripts
	@$(STAGE) 'verify: vet and lint' $(WITH_ROCKSDB) $(LINT) --build-tags $(ROCKSDB_TAGS) ./...
	@$(STAGE) 'verify: lint the build without RocksDB' $(LINT) --build-tags $(GO_TAGS) $(WITHOUT_ROCKSDB)

MODULES := . hack/tools hack/test/s3server hack/test/gcsserver hack/generate/protobuf hack/cluster/kubernetes/src/kube hack/cluster/kubernetes/src/addons
GENERATED := server/rpc/metastorepb api/v1alpha1/zz_generated.deepcopy.go config/crd/bases config/rbac/role.yaml \
             charts/metastore/files hack/build/image/etc/ssl/certs/ca-certificates.crt \
             $(addprefix docs/reference/,crds.md conditions.md commands.md metrics.md) \
             server/rpc/version.go operator/resources/image.go config/manager/manager.yaml $(wildcard charts/*/Chart.yaml)

.PHONY: verify
verify: lint verify-modules $(CONTROLLER_GEN) ## run lint, and check that the modules are tidy and the generated files are up to date
	@$(STAGE) 'verify: generated files' hack/test/check.sh generated $(GENERATED)

.PHONY: verify-modules
verify-modules: require-go
	@$(STAGE) 'verify: modules are tidy' hack/test/check.sh tidy $(MODULES)

.PHONY: clean
clean: ## remove bin/ and dist/; the cache is kept
	@rm -rf bin dist

# `make help` lists the topics in this order.
include hack/make/test.mk
include hack/make/compatibility.mk
include hack/make/faults.mk
include hack/make/kubernetes.mk
include hack/make/bench.mk
include hack/make/testdata.mk
include hack/make/release.mk
include hack/make/tools.mk
