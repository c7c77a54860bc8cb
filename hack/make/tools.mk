# The packages and tools that other targets install on demand.

.PHONY: test-tools
test-tools: require-go
	@hack/test/envtest.sh '$(ENVTEST)'

.PHONY: install-test-tools
install-test-tools: packages kube-assets $(KUBECONFORM) $(PROMTOOL)

.PHONY: member-test-tools
member-test-tools: test-packages kube-assets $(H2SPEC)

.PHONY: artifact-test-tools
artifact-test-tools: install-test-tools install-test-packages release-here $(KREW)

# The tests install the release packages in a minimal Debian container, which only root can start.
.PHONY: install-test-packages
install-test-packages:
	@command -v chromium >/dev/null || hack/build/apt.sh chromium
	@hack/build/apt.sh gpg gpg-agent skopeo
	@[ "$$(id -u)" != 0 ] || { hack/build/apt.sh procps systemd-container && $(MAKE) -s $(BARE_SYSTEM); }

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

.PHONY: lint-packages
lint-packages: packages
	@command -v shellcheck >/dev/null || ! command -v apt-get >/dev/null || hack/build/apt.sh shellcheck
	@command -v shellcheck >/dev/null || { echo 'error: shellcheck is not installed, or not on PATH (https://www.shellcheck.net)'; exit 1; }

.PHONY: require-go
require-go:
	@command -v go >/dev/null || { echo 'error: Go is not installed, or not on PATH (https://go.dev/dl; see go.mod for the required version)'; exit 1; }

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

# govulncheck is installed separately, because it would raise the golang.org/x versions of the other tools,
# which then could not share compiled packages with the main module.
$(GOVULNCHECK): hack/make/tools.mk | require-go
	@$(STAGE) 'tools: govulncheck' env GOBIN=$(TOOLS) go install -tags $(GO_TAGS) golang.org/x/vuln/cmd/govulncheck@v1.11.0
	@touch $@

$(BARE_SYSTEM): hack/test/bare-system.sh
	@$(STAGE) 'tools: a minimal Debian root file system' hack/test/bare-system.sh $@ '' systemd,systemd-sysv,passwd,sudo,git,gpgv

$(KUBECONFORM): hack/tools/go.mod hack/tools/go.sum | require-go
	@$(STAGE) 'tools: kubeconform' go build -C hack/tools -tags $(GO_TAGS) -ldflags '-s -w' -o $(TOOLS)/ github.com/yannh/kubeconform/cmd/kubeconform
	@touch $@

$(GOTESTSUM): hack/tools/go.mod hack/tools/go.sum | require-go
	@$(STAGE) 'tools: gotestsum' go build -C hack/tools -tags $(GO_TAGS) -ldflags '-s -w' -o $(TOOLS)/ gotest.tools/gotestsum
	@touch $@

$(H2SPEC): hack/tools/go.mod hack/tools/go.sum | require-go
	@$(STAGE) 'tools: h2spec' go build -C hack/tools -tags $(GO_TAGS) -ldflags '-s -w' -o $(TOOLS)/ github.com/summerwind/h2spec/cmd/h2spec
	@touch $@

$(GOLANGCI_LINT): | require-go
	@$(STAGE) 'tools: golangci-lint' hack/test/golangci-lint.sh $(LINT_VERSION) $(TOOLS)/golangci-lint-$(LINT_VERSION)

$(RELEASED_SERVER): | static-packages
	@$(STAGE) 'build: the released server, $(RELEASED)' $(BUILD_RELEASED) server

$(S3_SERVER): hack/test/s3server/go.mod hack/test/s3server/go.sum | require-go
	@$(STAGE) 'tools: an S3 server for tests (once, about 3 minutes on two cores)' go build -C hack/test/s3server -tags $(GO_TAGS) -ldflags '-s -w' -o $(TOOLS)/ github.com/versity/versitygw/cmd/versitygw
	@touch $@

# disable_grpc_modules leaves out gRPC's xDS support, a fifth of the packages.
$(GCS_SERVER): hack/test/gcsserver/go.mod hack/test/gcsserver/go.sum | require-go
	@$(STAGE) 'tools: a Google Cloud Storage emulator (once, about a minute)' go build -C hack/test/gcsserver -tags $(GO_TAGS),disable_grpc_modules -ldflags '-s -w' -o $(TOOLS)/ github.com/fsouza/fake-gcs-server
	@touch $@

$(AZURITE): hack/test/azurite/package-lock.json
	@$(STAGE) 'tools: an Azure Blob Storage emulator' hack/test/azurite.sh $(@D)
