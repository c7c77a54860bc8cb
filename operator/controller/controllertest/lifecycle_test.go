package controllertest

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"google.golang.org/grpc/codes"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/resources"
)

var _ = Describe("A cluster", func() {
	var f *fixture
	BeforeEach(func(ctx SpecContext) {
		f = newFixture(ctx)
	})

	It("bootstraps from one seed, adds one learner at a time, and then writes nothing", happyPath, func(ctx SpecContext) {
		f.ctx = ctx
		f.fake.SetErrorHook(func(call string) error {
			if call == "add" {
				return member.ErrTemporarilyRejected // as a real member does for some seconds after another has joined
			}
			return nil
		})
		stop := f.startOperator()
		f.create(3)
		f.awaitReason(v1alpha1.ReasonChangePostponed)
		f.fake.SetErrorHook(nil)
		f.awaitReady()
		Expect(f.fake.ChangeLog()).To(Equal([]string{"add x-1", "promote x-1", "add x-2", "promote x-2"}))
		// A reconcile with a stale cache may repeat an event, which Kubernetes merges into a series.
		Expect(slices.Compact(f.events.all())).To(HaveExactElements(
			HavePrefix("Normal ApplySet SeedMissing: "), HavePrefix("Normal Promote CaughtUp: learner 1"),
			HavePrefix("Normal Promote CaughtUp: learner 2"), HavePrefix("Normal Ready AllMembersReady: 3 of 3"),
		))
		status := f.cluster().Status
		Expect(status.ClusterID).To(Equal(formatID(f.fake.ClusterID())))
		Expect(status.Leader).To(Equal("x-0"))
		Expect(status.Operation).To(BeNil())
		Expect(conditionTypes(status.Conditions)).
			To(ConsistOf("Ready", "Available", "AllMembersReady", "UpToDate", "ConfigValid", "StorageHealthy",
				"MembersSpread", "UpgradeFinished"))
		Expect(f.condition(v1alpha1.ConditionMembersSpread)).
			To(HavePrefix("False MajorityOnOneNode: node " + nodeName + " runs 3 of 3 members"))
		settings := &corev1.ConfigMap{}
		Expect(kube.Get(ctx, client.ObjectKey{Namespace: f.namespace, Name: resources.ConfigMapName(f.name)}, settings)).To(Succeed())
		Expect(settings.Data).To(HaveLen(3))
		for _, file := range settings.Data {
			Expect(file).To(ContainSubstring("initial-cluster-state: existing"), "a wiped seed must never bootstrap an empty cluster")
		}
		for name, pvc := range f.pvcs() {
			Expect(pvc.Annotations[annotationMember]).To(Equal(f.memberIDs()[strings.TrimPrefix(name, "data-")]))
		}
		stop()
		f.expectNothingWritten()
	})

	It("scales from 5 to 7 and back, moving leadership off members that are removed", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(5)
		f.awaitReady()
		grown := len(f.fake.ChangeLog())
		f.scale(7)
		f.awaitReady()
		Expect(f.fake.ChangeLog()[grown:]).To(Equal([]string{"add x-5", "promote x-5", "add x-6", "promote x-6"}))

		leader := f.cluster()
		last := leader.Status.Members[6]
		Expect(f.fake.MoveLeader(ctx, resources.ClientURL(leader, 0, false), parseMember(last.ID))).To(Succeed())
		before := len(f.fake.ChangeLog())
		f.scale(5)
		f.awaitReady()
		Expect(f.fake.ChangeLog()[before:]).To(Equal([]string{"move x-0", "remove x-6", "remove x-5"}))
		Expect(f.events.all()).NotTo(ContainElement(HavePrefix("Warning")))
		Expect(f.pvcs()).To(HaveLen(5))
	})

	It("rolls out a config change one pod at a time, the leader last", happyPath, func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(3)
		f.awaitReady()
		old := f.pods()
		before := len(f.events.all())
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(int64(5000))}
			c.Spec.RequiredSpread = v1alpha1.SpreadZones
		})
		Eventually(func() bool {
			p := f.pods()["x-0"]
			return p.UID != "" && p.UID != old["x-0"].UID
		}).WithTimeout(waitTimeout).Should(BeTrue())
		f.awaitReady()
		for name, p := range f.pods() {
			Expect(p.UID).NotTo(Equal(old[name].UID))
			Expect(p.Spec.TopologySpreadConstraints).To(ContainElement(HaveField("WhenUnsatisfiable", corev1.DoNotSchedule)))
		}
		Expect(restarts(f.events.all()[before:])).To(Equal([]string{
			"DeletePod pod 2", "DeletePod pod 1", "MoveLeader member 0", "DeletePod pod 0",
		}))
		Expect(f.events.all()[before:]).To(HaveEach(MatchRegexp(`^Normal (DeletePod|MoveLeader|Ready) `)))
	})

	It("retains its volumes when deleted, and reuses them when recreated", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(3)
		f.awaitReady()
		ids, before := f.memberIDs(), len(f.fake.ChangeLog())
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(func() []string { return f.leftoverObjects() }).WithTimeout(waitTimeout).Should(BeEmpty())
		Expect(f.pvcs()).To(HaveLen(3))
		for _, c := range f.pvcs() {
			Expect(c.DeletionTimestamp).To(BeNil())
		}
		f.create(3)
		f.awaitReady()
		Expect(f.memberIDs()).To(Equal(ids))
		Expect(f.fake.ChangeLog()[before:]).To(BeEmpty())
	})

	It("expands its volumes without restarting pods", happyPath, func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		pod, set := f.pods()["x-0"].UID, f.statefulSet().UID
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.Size = resource.MustParse("2Gi") })
		Eventually(func(g Gomega) {
			s := &appsv1.StatefulSet{}
			g.Expect(kube.Get(ctx, f.key(), s)).To(Succeed())
			g.Expect(s.UID).NotTo(Equal(set))
		}).WithTimeout(waitTimeout).Should(Succeed())
		f.awaitReady()
		Expect(f.statefulSet().Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage().String()).To(Equal("2Gi"))
		pvc := f.pvcs()["data-x-0"]
		Expect(pvc.Spec.Resources.Requests.Storage().String()).To(Equal("2Gi"))
		Expect(f.pods()["x-0"].UID).To(Equal(pod))
	})

	DescribeTable("restarts each member once if volume expansion requires it", func(ctx SpecContext, class string) {
		f.ctx = ctx
		f.startOperator()
		f.create(3, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = &class })
		f.awaitReady()
		ids, before := f.memberIDs(), podUIDs(f)
		newest := f.pods()["x-2"].CreationTimestamp
		Eventually(time.Now).WithTimeout(waitTimeout).
			Should(BeTemporally(">=", newest.Add(time.Second)), "timestamps have a resolution of one second")
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.Size = resource.MustParse("2Gi") })
		Eventually(func(g Gomega) {
			for name, pvc := range f.pvcs() {
				g.Expect(pvc.Status.Capacity.Storage().String()).To(Equal("2Gi"), name)
			}
		}).WithTimeout(waitTimeout).Should(Succeed())
		f.awaitReady()
		after := podUIDs(f)
		for name, uid := range before {
			Expect(after[name]).NotTo(Equal(uid), name)
		}
		Consistently(func() any { return podUIDs(f) }).WithTimeout(4 * time.Second).Should(Equal(after))
		Expect(f.memberIDs()).To(Equal(ids))
	},
		Entry("with a new pod", classResizeOnRestart),
		Entry("while no pod uses it", classResizeOffline),
	)

	It("releases the pods of a deleted cluster during volume expansion", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(3, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = ptr.To(classResizeOffline) })
		f.awaitReady()
		for _, pod := range f.pods() {
			f.kubelet.hold(&pod, true) // no container terminates, so no volume is expanded
		}
		f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.Size = resource.MustParse("2Gi") })
		pvc := f.pvcs()["data-x-0"]
		// Patch without a resource version, because the operator also writes the PVC.
		base := client.MergeFrom(pvc.DeepCopy())
		pvc.Status.Conditions = []corev1.PersistentVolumeClaimCondition{{
			Type: corev1.PersistentVolumeClaimControllerResizeError, Status: corev1.ConditionTrue,
			Message: codes.FailedPrecondition.String(),
		}}
		Expect(kube.Status().Patch(ctx, &pvc, base)).To(Succeed())
		Eventually(func() any { return f.pods()["x-0"].DeletionTimestamp }).WithTimeout(waitTimeout).ShouldNot(BeNil())
		Expect(f.pods()["x-0"].Finalizers).NotTo(BeEmpty())
		Expect(kube.Delete(ctx, f.cluster())).To(Succeed())
		Eventually(func() any { return f.pods()["x-0"].Finalizers }).WithTimeout(waitTimeout).Should(BeEmpty())
	})

	It("reports a storage class that cannot expand, and applies the other changes", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Storage.StorageClassName = ptr.To("fixed") })
		f.awaitReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Storage.Size = resource.MustParse("2Gi")
			c.Spec.Replicas = 3
		})
		Eventually(func(g Gomega) {
			s := f.cluster().Status
			stalled := meta.FindStatusCondition(s.Conditions, v1alpha1.ConditionStalled)
			g.Expect(stalled).NotTo(BeNil())
			g.Expect(stalled.Reason).To(Equal("VolumeCannotGrow"))
			g.Expect(s.ReadyReplicas).To(BeEquivalentTo(3))
			g.Expect(s.Operation).To(BeNil())
		}).WithTimeout(waitTimeout).Should(Succeed())
	})

	It("reports a failing step, and continues once it succeeds", func(ctx SpecContext) {
		f.ctx = ctx
		url := f.startOperatorWithMetrics()
		f.create(1)
		f.awaitReady()
		f.fake.SetErrorHook(func(call string) error {
			if call == "add" {
				return errors.New("the disk is on fire")
			}
			return nil
		})
		f.scale(3)
		Eventually(func(g Gomega) {
			s := f.cluster().Status
			ready := meta.FindStatusCondition(s.Conditions, v1alpha1.ConditionReady)
			g.Expect(ready.Status).To(Equal(metav1.ConditionFalse))
			g.Expect(ready.Message).To(ContainSubstring("the disk is on fire"))
			g.Expect(meta.IsStatusConditionTrue(s.Conditions, v1alpha1.ConditionAvailable)).To(BeTrue())
			g.Expect(s.ObservedGeneration).To(BeEquivalentTo(1), "a failed reconcile must not advance observedGeneration")
		}).WithTimeout(waitTimeout).Should(Succeed())
		Eventually(f.scrape).WithArguments(url).WithTimeout(waitTimeout).Should(SatisfyAll(
			HaveKeyWithValue("metastore_operator_operation_since_timestamp_seconds/operation=ScaleOut", BeNumerically(">", 1e9)),
			HaveKeyWithValue("metastore_operator_condition_since_timestamp_seconds/condition=Ready/status=False", BeNumerically(">", 1e9)),
			HaveKeyWithValue("metastore_operator_steps_total/action=AddLearner/failed=true/operation=ScaleOut", BeNumerically(">", 0)),
		))
		Eventually(f.clusterEvents).WithArguments(ctx).WithTimeout(waitTimeout).Should(ContainElement(
			SatisfyAll(HavePrefix("Warning AddLearner ActionFailed: "), HaveSuffix("the disk is on fire"))))

		f.fake.SetErrorHook(nil)
		f.awaitReady()
	})

	It("force-deletes a pod whose node was deleted, but waits for an unreachable node", func(ctx SpecContext) {
		f.ctx = ctx
		f.startOperator()
		f.create(1)
		f.awaitReady()
		old := f.pods()["x-0"]
		f.kubelet.hold(&old, true)
		Expect(kube.Delete(ctx, &old)).To(Succeed())
		Consistently(func() types.UID { p := f.pods()["x-0"]; return p.UID }).WithTimeout(time.Second).Should(Equal(old.UID))
		moved := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: nodeName}}
		Expect(kube.Delete(ctx, moved)).To(Succeed())
		Eventually(func(g Gomega) {
			p := f.pods()["x-0"]
			base := p.DeepCopy()
			p.Status.Conditions = slices.DeleteFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
				return c.Type == corev1.PodReady
			})
			g.Expect(client.IgnoreNotFound(kube.Status().Patch(ctx, &p, client.MergeFrom(base)))).To(Succeed())
			g.Expect(f.pods()["x-0"].UID).NotTo(Equal(old.UID))
		}).WithTimeout(waitTimeout).Should(Succeed())
		Expect(kube.Create(ctx, newNode())).To(Succeed())
		f.awaitReady()
	})
})

// leftoverObjects lists the objects that remain of a deleted cluster, except for PVCs.
func (f *fixture) leftoverObjects() []string {
	var out []string
	for _, list := range []client.ObjectList{
		&v1alpha1.MetaStoreClusterList{}, &corev1.PodList{}, &corev1.ServiceList{}, &policyv1.PodDisruptionBudgetList{},
		&networkingv1.NetworkPolicyList{},
	} {
		Expect(kube.List(f.ctx, list, client.InNamespace(f.namespace))).To(Succeed())
		Expect(meta.EachListItem(list, func(o runtime.Object) error {
			out = append(out, o.(client.Object).GetName())
			return nil
		})).To(Succeed())
	}
	settings := &corev1.ConfigMap{}
	err := kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: resources.ConfigMapName(f.name)}, settings)
	if !apierrors.IsNotFound(err) {
		out = append(out, settings.Name)
	}
	return out
}

func conditionTypes(all []metav1.Condition) []string {
	var out []string
	for _, c := range all {
		out = append(out, c.Type)
	}
	return out
}

// restarts reduces events to pod restarts and leadership transfers, each with the first pod or member that
// its message names.
func restarts(events []string) []string {
	subject := regexp.MustCompile(`(pod|member) \d+`)
	var out []string
	for _, e := range events {
		fields := strings.Fields(e) // the fields of an event are its type, action, reason and message
		if fields[1] == "DeletePod" || fields[1] == "MoveLeader" {
			out = append(out, fields[1]+" "+subject.FindString(e))
		}
	}
	return out
}
