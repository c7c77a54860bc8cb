# Targets that rewrite committed test data and pictures. `make generate` runs none of them.

##@ Test data

.PHONY: allocations
allocations: packages ## record the current allocations per request as the budget that the tests enforce
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/node -run 'TestAllocationsOfRequests$$' -v -count=1 -allocations.write

.PHONY: golden
golden: packages ## record golden data directories for the current format version; those of older versions are not changed
	@$(WITH_ROCKSDB) go test -tags $(ROCKSDB_TAGS) ./server/node -run 'TestWriteGolden$$' -v -count=1 -golden.write

.PHONY: etcd-snapshots
etcd-snapshots: require-go ## build older etcd versions and record their snapshots as test data
	@GO_TAGS=$(GO_TAGS) hack/generate/etcd-snapshots.sh $(OLD_ETCD)
OLD_ETCD ?= v3.5.35 v3.6.16

.PHONY: foreign-kinds
foreign-kinds: require-go ## update the test data with the CRDs of the Prometheus operator, Flux and Argo CD, and kubeadm's configuration fields
	@go run -tags $(GO_TAGS) ./hack/generate/foreigncrds hack/test/install/testdata/kinds

.PHONY: screenshot
screenshot: install-test-tools install-test-packages $(GOTESTSUM) ## take the manual's screenshot of the dashboard, with Chromium
	@DASHBOARD_PICTURE=$(CURDIR)/docs/images/dashboard.png $(INSTALL_TESTS) -count=1 -run '^TestReleaseDashboardScreenshot$$'
