# Tests and demos in which MetaStore is the datastore of Kubernetes.

##@ Kubernetes control planes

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

.PHONY: e2e-tenants
e2e-tenants: control-plane-image ## run the e2e specs that start ten control planes on keyspaces of one cluster and disrupt some of them
	@MORE_IMAGES=dist/control-plane.tar KUBE_IMAGE=$(KUBE_IMAGE) E2E_FOCUS='Control planes on keyspaces' $(MAKE) e2e

.PHONY: e2e-on-metastore
e2e-on-metastore: ## run the e2e suite on a Kubernetes cluster whose own datastore is a three-member MetaStore cluster
	@STORE=$(CURDIR)/bin/metastore ETCD_STORAGE_ENGINE=$(STORAGE_ENGINE) CLUSTER=local $(MAKE) e2e

.PHONY: e2e-recover
e2e-recover: ## delete a namespace of a Kubernetes cluster that runs on MetaStore, and recover it from the change archive
	@E2E_FOCUS='A deleted namespace' $(MAKE) e2e-on-metastore

.PHONY: test-kubeadm
test-kubeadm: etcd-image ## create, migrate, upgrade and reset clusters with the real kubeadm; requires root, and micromamba or KUBEADM_BIN=; SCENARIO= is lifecycle, conversion or migration
	@hack/cluster/kubeadm/test.sh $(SCENARIO)
