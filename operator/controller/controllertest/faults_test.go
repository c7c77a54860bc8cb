package controllertest

import (
	"context"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// loseData wipes the pods and waits until the kubelet reports their failure. The caller must keep the
// operator from repairing them meanwhile.
func (f *fixture) loseData(pods ...string) {
	GinkgoHelper()
	f.wipe(pods...)
	for _, pod := range pods {
		awaitUnready(f, pod)
	}
}

// wipe empties the volumes of all given pods, then stops their processes.
func (f *fixture) wipe(pods ...string) {
	GinkgoHelper()
	pvcs := f.pvcs()
	for _, pod := range pods {
		f.fake.WipeVolume(string(pvcs["data-"+pod].UID))
	}
	for _, pod := range pods {
		f.fake.StopServer(pod)
	}
}

// failNode simulates a pod whose node is down: the process is gone, and no kubelet confirms termination when
// the pod is deleted.
func (f *fixture) failNode(pod string) {
	GinkgoHelper()
	p := f.pods()[pod]
	f.kubelet.hold(&p, true)
	f.fake.StopServer(pod)
	setNodeReady(f.ctx, corev1.ConditionUnknown)
	DeferCleanup(func(ctx SpecContext) { setNodeReady(ctx, corev1.ConditionTrue) })
	f.markUnready(p)
}

// setNodeReady sets the node's Ready condition, with a transition time of one minute ago.
func setNodeReady(ctx context.Context, status corev1.ConditionStatus) {
	GinkgoHelper()
	n := &corev1.Node{}
	Expect(kube.Get(ctx, client.ObjectKey{Name: nodeName}, n)).To(Succeed())
	n.Status.Conditions = []corev1.NodeCondition{{
		Type: corev1.NodeReady, Status: status, LastTransitionTime: metav1.NewTime(time.Now().Add(-time.Minute)),
	}}
	Expect(kube.Status().Update(ctx, n)).To(Succeed())
}

// bindToNode binds the pod's PVC to a local volume on the given node.
func (f *fixture) bindToNode(pod, node string) {
	GinkgoHelper()
	f.bindPVCToNode("data-"+pod, node)
}

func (f *fixture) bindPVCToNode(name, node string) {
	GinkgoHelper()
	pv := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: f.namespace + "-" + name},
		Spec: corev1.PersistentVolumeSpec{
			AccessModes:            []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Capacity:               corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")},
			PersistentVolumeSource: corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: "/disk"}},
			NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
				MatchExpressions: []corev1.NodeSelectorRequirement{
					{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{node}},
				},
			}}}},
		},
	}
	Expect(kube.Create(f.ctx, pv)).To(Succeed())
	pvc := &corev1.PersistentVolumeClaim{}
	Expect(kube.Get(f.ctx, client.ObjectKey{Namespace: f.namespace, Name: name}, pvc)).To(Succeed())
	base := pvc.DeepCopy()
	pvc.Spec.VolumeName = pv.Name
	Expect(kube.Patch(f.ctx, pvc, client.MergeFrom(base))).To(Succeed())
}

// markUnready marks a pod as not ready, as the kubelet or the node controller would.
func (f *fixture) markUnready(pod corev1.Pod) {
	GinkgoHelper()
	base := pod.DeepCopy()
	c := readyCondition(&pod)
	c.Status, c.LastTransitionTime = corev1.ConditionFalse, metav1.Now()
	Expect(kube.Status().Patch(f.ctx, &pod, client.MergeFrom(base))).To(Succeed())
}
