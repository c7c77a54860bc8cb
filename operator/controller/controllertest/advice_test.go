package controllertest

import (
	"context"
	"os"
	"os/exec"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/operator/resources"
)

// paste runs the kubectl exec command at the end of a message, and types root's password if it is asked for.
//
// The suite has no kubelet. So the real kubectl only resolves the target, which must be a pod of the fixture's
// cluster, and the command for the container runs locally against endpoint.
func (f *fixture) paste(message, endpoint string) (string, error) {
	GinkgoHelper()
	_, command, _ := strings.Cut(message, "kubectl exec ")
	target, arguments, found := strings.Cut(command, " -- metastore ")
	Expect(found).To(BeTrue(), "no command in %q", message)
	// Without the permission to exec, the API server names the pod instead of connecting to its node.
	k, viewer := newKubectl(f.namespace), "viewer-"+f.namespace
	k.apply(f.ctx, "kind: RoleBinding\napiVersion: rbac.authorization.k8s.io/v1\nmetadata: {name: viewer}\n"+
		"roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: 'system:aggregate-to-view'}\n"+
		"subjects: [{kind: User, name: "+viewer+"}]")
	k.namespace = "default"
	Eventually(func() string {
		out, _ := k.run(f.ctx, "", strings.Fields("exec --as="+viewer+" "+target+" -- true")...)
		return string(out)
	}).WithTimeout(waitTimeout).Should(MatchRegexp(`pods "%s-\d" is forbidden.*pods/exec.*"%s"`, f.name, f.namespace))

	cmd := exec.CommandContext(f.ctx, "bash", "-c", `metastore() { "$SERVER" "$@" --endpoints="$ENDPOINT"; }; metastore `+arguments)
	cmd.Env = append(os.Environ(), "SERVER="+serverBinary, "ENDPOINT="+endpoint)
	if strings.HasPrefix(target, "-it ") {
		cmd.Stdin = strings.NewReader("top\n")
	}
	out, err := cmd.CombinedOutput()
	GinkgoWriter.Printf("%s\n%s", message, out)
	return string(out), err
}

var _ = Describe("A command that a condition advises", func() {
	It("removes only the foreign member, however often it is pasted", func(ctx SpecContext) {
		f := newFixture(ctx)
		endpoint := f.startOperatorWithProcesses().clientURL(0)
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Engine = v1alpha1.EngineMemory })
		ready := func() string { return conditionOf(f.cluster().Status.Conditions, v1alpha1.ConditionReady) }
		Eventually(ready).WithTimeout(waitTimeout).Should(HavePrefix("True"))
		etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
		Expect(err).NotTo(HaveOccurred())
		DeferCleanup(etcd.Close)
		peer := "http://" + freeport.On("127.0.0.1")
		Eventually(func(ctx context.Context) error {
			_, err := etcd.MemberAddAsLearner(ctx, []string{peer})
			return err
		}).WithContext(ctx).WithTimeout(waitTimeout).Should(Succeed())
		stalled := func() string { return conditionOf(f.cluster().Status.Conditions, v1alpha1.ConditionStalled) }
		Eventually(stalled).WithTimeout(waitTimeout).Should(HavePrefix("True " + v1alpha1.ReasonUnmanagedMember))

		message := stalled()
		Expect(f.paste(message, endpoint)).To(ContainSubstring("removed"))
		out, _ := f.paste(message, endpoint)
		Expect(out).To(ContainSubstring("member not found"))
		Eventually(ready).WithTimeout(waitTimeout).Should(HavePrefix("True"))
		Expect(etcd.MemberList(ctx)).To(HaveField("Members", HaveLen(1)))
	})

	It("recovers a deleted keyspace", func(ctx SpecContext) {
		f := newKeyspaceFixture(ctx)
		f.createKeyspace("blue")
		f.awaitKeyspace("blue")
		endpoint, name := "http://"+f.address, resources.KeyspaceName(f.namespace, "blue")
		secret := f.secret("blue-keyspace")
		Expect(f.connectTo(secret, secret).Put(ctx, "kept", "")).Error().NotTo(HaveOccurred())
		Expect(f.paste(resources.ExecCommand(f.cluster(), "keyspace")+" delete "+name, endpoint)).Error().NotTo(HaveOccurred())
		stalled := f.keyspaceCondition("blue", v1alpha1.ConditionStalled)
		Eventually(stalled).WithTimeout(waitTimeout).Should(HavePrefix("True " + v1alpha1.ReasonKeyspaceSoftDeleted))

		message := stalled()
		Expect(f.paste(message, endpoint)).Error().NotTo(HaveOccurred())
		_, err := f.paste(message, endpoint)
		Expect(err).To(HaveOccurred())
		f.awaitKeyspace("blue")
		Expect(f.serverKeyspace("blue")).To(HaveField("KeyCount", int64(1)))

		By("logging in if authentication is enabled")
		protected := startReplicaSource(ctx)
		c := f.cluster()
		c.Status.Auth = &v1alpha1.AuthStatus{Enabled: true}
		Expect(f.paste(resources.ExecCommand(c, "keyspace")+" list", protected.url)).Error().NotTo(HaveOccurred())
		Expect(f.paste(resources.ExecCommand(c, "ctl")+" user list --dial-timeout=1m", protected.url)).To(ContainSubstring("root"))
	})
})
