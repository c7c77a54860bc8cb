# The individual binaries and images, and the release that packages them.

##@ Build and release

.PHONY: version
version: ## print the version
	@echo $(VERSION)

.PHONY: build-for-run
build-for-run:
	@$(STAGE) 'build: bin/metastore, with $(strip $(ENGINES))' $(WITH_ENGINES) go build -tags $(ENGINE_TAGS) -ldflags '-s -w' -o bin/metastore ./server/cmd/metastore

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

.PHONY: manifest
manifest: kube-assets ## render the operator as a single manifest, dist/metastore.yaml, for kubectl apply --server-side -f
	@mkdir -p dist
	@hack/release/manifest.sh dist/metastore.yaml

.PHONY: govulncheck
govulncheck: packages $(GOVULNCHECK) ## report known vulnerabilities in the Go code that the binaries call; needs the network unless VULN_DB= is a file:// URL
	@$(WITH_ROCKSDB) $(GOVULNCHECK) -db '$(VULN_DB)' -tags $(ROCKSDB_TAGS) ./server/cmd/... ./operator/cmd/...
VULN_DB ?= https://vuln.go.dev

RELEASE_ENV = env RELEASE_URL='$(RELEASE_URL)' GO_TAGS='$(GO_TAGS)' ROCKSDB_TAGS='$(ROCKSDB_TAGS)' STATIC_FLAGS='$(STATIC_FLAGS)'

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
