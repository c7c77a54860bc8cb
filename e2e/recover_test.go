package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

// shopManifest has a Deployment that mounts a Secret, and a StatefulSet with a volume.
const shopManifest = `
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: swordfish}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      volumes: [{name: login, secret: {secretName: login}}]
      containers:
        - {name: web, image: "metastore.test/busybox:1", command: [sleep, "9999"], volumeMounts: [{name: login, mountPath: /login}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - {name: db, image: "metastore.test/busybox:1", command: [sleep, "9999"], volumeMounts: [{name: data, mountPath: /data}]}
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
`

var _ = Describe("A deleted namespace", Serial, func() {
	It("is recovered from the change archive, while another one keeps its newer changes", func(ctx context.Context) {
		store := os.Getenv("STORE")
		if store == "" {
			Skip("needs a control plane that runs on MetaStore: run `make e2e-recover`")
		}
		const endpoints = " --endpoints=http://127.0.0.1:2379"
		const source = " --from=. --name=changes" + endpoints
		shop, other := env.createNamespace(ctx), env.createNamespace(ctx)
		t := openTerminal(ctx, shop)
		Expect(os.Symlink(store, filepath.Join(t.dir, "metastore"))).To(Succeed())
		eventually := func(line string) AsyncAssertion {
			return Eventually(
				func(ctx context.Context) (string, error) { return t.try(ctx, line) },
			).WithContext(ctx).
				WithTimeout(nodeTimeout)
		}
		restartControllerManager(ctx, "--leader-elect=true")
		DeferCleanup(func(ctx context.Context) { restartControllerManager(ctx) })
		t.run(ctx, "metastore backup follow changes --to=. --every=1s"+endpoints+" >archiver.log 2>&1 & echo $! >pid")
		DeferCleanup(func(ctx context.Context) { t.run(ctx, `kill "$(cat pid)"`) })

		By("running a Deployment and a StatefulSet with a retained volume")
		Expect(env.runKubectl(ctx, shopManifest, "-n", shop, "apply", "-f", "-")).Error().NotTo(HaveOccurred())
		eventually("kubectl exec db-0 -- sh -c 'echo orders >/data/table && cat /data/table'").Should(Equal("orders\n"))
		eventually("kubectl exec deployment/web -- cat /login/password").Should(Equal("swordfish"))
		volume := t.run(ctx, "kubectl get pvc data-db-0 -o jsonpath={.spec.volumeName}")
		t.run(ctx, "kubectl patch pv "+volume+` -p '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}'`)
		const listUIDs = "kubectl get deployments,replicasets,statefulsets,secrets,pvc -o jsonpath={.items[*].metadata.uid}"
		uids := t.run(ctx, listUIDs)

		By("deleting the namespace, changing another one, and compacting")
		t.run(ctx, "kubectl delete namespace "+shop)
		t.run(ctx, "kubectl -n "+other+" create configmap newer --from-literal=a=b")
		eventually("metastore history /registry/configmaps/" + other + "/newer" + source).Should(ContainSubstring("put"))
		revision := "$(metastore ctl get x -w fields" + endpoints + ` | sed -n 's/^"Revision" : //p')`
		t.run(ctx, "metastore ctl compact "+revision+endpoints)
		command := "metastore recover --kubernetes-namespace=" + shop
		out, err := t.try(ctx, command+endpoints)
		Expect(err).To(HaveOccurred())
		Expect(out).To(ContainSubstring("no state of namespace"))

		By("recovering it, which needs a restart of the controller manager")
		out, err = t.try(ctx, command+" --apply"+source)
		Expect(err).To(HaveOccurred())
		Expect(out).To(ContainSubstring("has run since the deletion"))
		restartControllerManager(ctx, "--leader-elect=true")
		Expect(t.run(ctx, command+" --apply"+source)).NotTo(ContainSubstring("Warning"))

		eventually("kubectl exec db-0 -- cat /data/table").Should(Equal("orders\n"))
		eventually("kubectl exec deployment/web -- cat /login/password").Should(Equal("swordfish"))
		Expect(t.run(ctx, listUIDs)).To(Equal(uids))
		Expect(t.run(ctx, command+source)).To(ContainSubstring("Plan: 0 to create"))
		Expect(t.run(ctx, "kubectl -n "+other+" get configmap newer -o jsonpath={.data.a}")).To(Equal("b"))
	}, NodeTimeout(2*readyTimeout))
})

func restartControllerManager(ctx context.Context, flags ...string) {
	GinkgoHelper()
	out, err := exec.CommandContext(ctx, "../hack/cluster/kubernetes/controller-manager.sh", flags...).CombinedOutput()
	Expect(err).NotTo(HaveOccurred(), "%s", out)
}

// expectKeyRecovery deletes a key that has been archived by the schedule "always", and recovers it with the plugin.
func (c *cluster) expectKeyRecovery(ctx context.Context, key string) {
	GinkgoHelper()
	t := openTerminal(ctx, c.key.Namespace)
	ctl := fmt.Sprintf("kubectl metastore ctl %s -- ", c.key.Name)
	value := t.run(ctx, ctl+"get --print-value-only "+key)
	t.run(ctx, ctl+"del "+key)
	Eventually(func(ctx context.Context) (string, error) {
		return t.try(ctx, "kubectl metastore archive always -- history "+key)
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(MatchRegexp(`(?s) put\n.* delete\n`))
	t.run(ctx, "echo "+key+" | kubectl metastore archive always --stdin --record=record -- recover --keys-from=- --apply")
	Expect(t.run(ctx, ctl+"get --print-value-only "+key)).To(Equal(value))
	Expect(t.run(ctx, "cat record")).To(ContainSubstring(`"event":"written","key":"` + key))
}
