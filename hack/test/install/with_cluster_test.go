package install

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const (
	// withCluster runs a command as `make demo` does.
	withCluster = "SERVER_IMAGE=registry.test/s:1 OPERATOR_IMAGE=registry.test/o:1 KEEP= hack/cluster/with-cluster.sh "
	listObjects = "kubectl get namespaces,crds,clusterroles,clusterrolebindings -o name"
)

// demoThen returns a command that takes the demo's first step on the cluster in KUBECONFIG, and then runs script.
func (p *page) demoThen(script string) string {
	return "CLUSTER=kubeconfig " + withCluster + "bash -euc 'namespace=metastore-demo work=" + p.t.TempDir() +
		"; . hack/cluster/on-cluster.sh; install_operator; " + script + "'"
}

func (p *page) output(line string) string {
	p.t.Helper()
	out, err := p.shell(line)
	if err != nil {
		p.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

func (p *page) wantFailure(line, text string) string {
	p.t.Helper()
	out, err := p.shell(line)
	if err == nil || !strings.Contains(string(out), text) {
		p.t.Fatalf("%s: got %v, want a failure with %q\n%s", line, err, text, out)
	}
	return string(out)
}

// finalizeNamespaces stands in for the namespace controller until ctx is canceled. The next round retries what fails.
func (p *page) finalizeNamespaces(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		var list corev1.NamespaceList
		_ = p.client.List(ctx, &list)
		for _, n := range list.Items {
			if n.DeletionTimestamp != nil {
				n.Spec.Finalizers = nil
				_ = p.client.SubResource("finalize").Update(ctx, &n)
			}
		}
	}
}

func TestDemoDeletesOnlyWhatItCreated(t *testing.T) {
	p := startPage(t)
	stopped := make(chan struct{})
	go func() { defer close(stopped); p.finalizeNamespaces(t.Context()) }()
	t.Cleanup(func() { <-stopped })
	awaitObjects := func(want string) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); p.output(listObjects) != want; time.Sleep(200 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("the cluster has\n%s\nwant\n%s", p.output(listObjects), want)
			}
		}
	}
	empty := p.output(listObjects)

	t.Log("the user has a namespace with the demo's name")
	p.output("kubectl create namespace metastore-demo")
	p.wantFailure(p.demoThen("true"), "already has: namespace/metastore-demo")
	p.output("kubectl delete namespace metastore-demo")
	awaitObjects(empty)

	t.Log("the user creates a cluster during the demo")
	manifest := filepath.Join(t.TempDir(), "production.yaml")
	if err := os.WriteFile(manifest, []byte("apiVersion: metastore.io/v1alpha1\nkind: MetaStoreCluster\n"+
		"metadata: {name: production}\nspec: {replicas: 3, storage: {size: 1Gi}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	out := p.wantFailure(p.demoThen("kubectl create -f "+manifest), "did not create metastorecluster.metastore.io/production")

	t.Log("the user has the operator and a cluster")
	const installation = "kubectl get metastoreclusters,deployments --all-namespaces -o yaml"
	before := p.output(installation)
	p.wantFailure(p.demoThen("true"), "already has MetaStore's CRDs")
	p.wantFailure("RUN_ID=1 KUBECTL=kubectl OPERATOR_IMAGE=registry.test/o:2 hack/cluster/demo.sh", "refusing to take over")
	if after := p.output(installation); after != before {
		t.Errorf("the installation changed from\n%s\nto\n%s", before, after)
	}

	t.Log("the user switches contexts, and pastes the commands that remove the rest")
	p.output("kubectl delete -f " + manifest)
	_, hint, _ := strings.Cut(out, "left running:\n")
	current := p.output("kubectl config current-context")
	p.output("kubectl config set current-context other")
	p.output("set -e\n" + strings.Replace(hint, "# To remove it:", "", 1) + `rm "$KUBECONFIG"`)
	p.output("kubectl config use-context " + current)
	awaitObjects(empty)
}

func TestDemoCreatesItsOwnClusterDespiteKubeconfig(t *testing.T) {
	bin := t.TempDir()
	for _, name := range []string{"docker", "kind", "kubectl"} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\necho "+name+` "$@"`), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	p := &page{t: t, kubeconfig: filepath.Join(bin, "production")}
	lifecycle := regexp.MustCompile(`(?s)kind create cluster .*?--name (\S+).*kind delete cluster .*?--name (\S+)`)
	seen := map[string]bool{}
	for range 2 {
		out := p.output(`CLUSTER= PATH="` + bin + `:$PATH" ` + withCluster + "printenv KUBECONFIG")
		names := lifecycle.FindStringSubmatch(out)
		if names == nil || strings.Contains(out, p.kubeconfig) {
			t.Fatalf("the run did not use a cluster of its own:\n%s", out)
		}
		if names[1] != names[2] || seen[names[1]] || strings.Count(out, "kind delete") != 1 {
			t.Fatalf("the run may have deleted another cluster:\n%s", out)
		}
		seen[names[1]] = true
	}
}
