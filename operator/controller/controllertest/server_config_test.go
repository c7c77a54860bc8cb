package controllertest

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("spec.server.config with real members", func() {
	It("takes effect, survives rejections, and gets a divergent member replaced", func(ctx SpecContext) {
		f := newFixture(ctx)
		processes := f.startOperatorWithProcesses()
		setConfig := func(config string) {
			GinkgoHelper()
			patch := `[{"op": "add", "path": "/spec/server", "value": {"config": ` + config + `}}]`
			Expect(kube.Patch(ctx, f.cluster(), client.RawPatch(types.JSONPatchType, []byte(patch)))).To(Succeed())
		}
		await := func(condition string, want OmegaMatcher) {
			GinkgoHelper()
			Eventually(func() string {
				c := f.cluster()
				if c.Status.ObservedGeneration != c.Generation {
					return ""
				}
				return conditionOf(c.Status.Conditions, condition)
			}).WithTimeout(waitTimeout).Should(want, func() string { return strings.Join(f.events.all(), "\n") })
		}
		awaitRecovery := func() {
			GinkgoHelper()
			await(v1alpha1.ConditionReady, HavePrefix("False ServerConfigRejected"))
			await(v1alpha1.ConditionAllMembersReady, HavePrefix("True"))
		}
		f.create(1)
		await(v1alpha1.ConditionReady, HavePrefix("True"))

		By("reporting an unknown key, while scaling still works")
		setConfig(`{"max-requets-bytes": 4194304}`)
		await(v1alpha1.ConditionConfigValid, ContainSubstring("unknown flag: --max-requets-bytes"))
		awaitRecovery()
		f.scale(3)
		awaitRecovery()

		By("restarting only one member for an invalid value")
		before := f.pods()
		setConfig(`{"tls-min-version": "TLS9"}`)
		await(v1alpha1.ConditionConfigValid, ContainSubstring("--tls-min-version=TLS9 is not valid"))
		awaitRecovery()
		kept := 0
		for name, pod := range f.pods() {
			if pod.UID == before[name].UID {
				kept++
			}
		}
		Expect(kept).To(Equal(2))
		Expect(f.statefulSet().Spec.Template.Spec.Containers[0].Args).To(BeEmpty(), "a recreated pod must start")

		By("trying again after a mounted Secret has changed")
		files := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: "files"}}
		Expect(kube.Create(ctx, files)).To(Succeed())
		volume := v1alpha1.Volume{Name: "files", Secret: &corev1.SecretVolumeSource{SecretName: files.Name}}
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.PodTemplate = &v1alpha1.PodTemplateOverlay{Spec: &v1alpha1.PodSpecOverlay{Volumes: []v1alpha1.Volume{volume}}}
		})
		await(v1alpha1.ConditionUpToDate, HavePrefix("True"))
		awaitRecovery()
		pods := f.podIDs()
		patchObject(ctx, files, func(s *corev1.Secret) { s.StringData = map[string]string{"key": "new"} })
		Eventually(f.podIDs).WithTimeout(waitTimeout).ShouldNot(ConsistOf(pods))
		awaitRecovery()

		By("rolling out the corrected settings")
		setConfig(`{"max-request-bytes": 4194304, "enable-pprof": true, "corrupt-check-time": "300ms"}`)
		await(v1alpha1.ConditionReady, HavePrefix("True"))
		connect := func(ordinal int) *clientv3.Client {
			c, err := clientv3.New(clientv3.Config{
				Endpoints: []string{processes.clientURL(ordinal)}, MaxCallSendMsgSize: 4 << 20, Logger: zap.NewNop(),
			})
			Expect(err).NotTo(HaveOccurred())
			DeferCleanup(c.Close)
			return c
		}
		const key = "divergent-key"
		value := strings.Repeat("v", 2<<20)
		Expect(connect(1).Put(ctx, key, value)).Error().NotTo(HaveOccurred())
		Expect(connect(1).Put(ctx, "later", "")).Error().NotTo(HaveOccurred())

		By("keeping these settings when an owned key is added")
		before = f.pods()
		setConfig(`{"force-new-cluster": true}`)
		await(v1alpha1.ConditionConfigValid, ContainSubstring(`"force-new-cluster" cannot be set`))
		awaitRecovery()
		for name, pod := range f.pods() {
			Expect(pod.UID).To(Equal(before[name].UID))
		}

		By("replacing a member whose data differs")
		ids := f.memberIDs()
		pod := ptr.To(before["x-1"])
		f.kubelet.hold(pod, true)
		processes.kill(pod.Name)
		changeKeyInWAL(filepath.Join(processes.dir, string(f.pvcs()["data-x-1"].UID)), key)
		f.kubelet.hold(pod, false)
		Eventually(f.memberIDs).WithTimeout(waitTimeout).Should(
			HaveKeyWithValue("x-1", Not(BeElementOf("", ids["x-1"]))),
			func() string { return strings.Join(f.events.all(), "\n") })
		awaitRecovery()
		Expect(f.events.all()).To(ContainElement(ContainSubstring("member 1 is inconsistent with the majority")))
		Expect(f.memberIDs()).To(And(HaveKeyWithValue("x-0", ids["x-0"]), HaveKeyWithValue("x-2", ids["x-2"])))
		Expect(f.cluster().Status.Alarms).To(BeEmpty())
		Expect(connect(1).Get(ctx, key, clientv3.WithCountOnly())).To(HaveField("Count", BeEquivalentTo(1)))
	})
})

// changeKeyInWAL changes a put in a stopped member's WAL so that no checksum detects it: it flips a bit of the key,
// and compensates for that in the value.
func changeKeyInWAL(dataDir, key string) {
	GinkgoHelper()
	delta := make([]byte, len(key)+32)
	delta[0] = 1
	delta = binary.LittleEndian.AppendUint32(delta, ^crc32.Update(^uint32(0), crc32.MakeTable(crc32.Castagnoli), delta))
	files, err := filepath.Glob(filepath.Join(dataDir, "log", "*"))
	Expect(err).NotTo(HaveOccurred())
	for _, file := range files {
		data, err := os.ReadFile(file)
		Expect(err).NotTo(HaveOccurred())
		if start := bytes.Index(data, []byte(key)); start >= 0 {
			for i, d := range delta {
				data[start+i] ^= d
			}
			Expect(os.WriteFile(file, data, 0o600)).To(Succeed())
			return
		}
	}
	Fail("the key is not in the WAL")
}
