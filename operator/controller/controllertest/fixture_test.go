package controllertest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/member/membertest"
	"metastore.io/metastore/operator/pki"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// waitTimeout bounds every wait. It is generous for busy machines; only a failing spec waits that long.
const waitTimeout = 3 * time.Minute

// fixture is one cluster in its own namespace.
type fixture struct {
	ctx       context.Context
	namespace string
	name      string
	kubelet   *kubelet
	fake      *membertest.FakeCluster
	events    *eventLog
	// realMember is the client address of the real member that hosts the keyspaces, if any.
	realMember string
	// records holds the list of applied restores for a cluster that has no real member to store it.
	records fakeRecords
	// clockOffset is added to the clock of the restore reconciler.
	clockOffset atomic.Int64
	// jobArgs records the arguments of the restore Jobs. It is guarded by kubelet.mu.
	jobArgs [][]string
	// serveTimeout is how long a restored member may take to serve.
	serveTimeout time.Duration
	// users selects who assigns the user and group IDs of pods, for operators started afterwards.
	users resources.UIDPolicy
	// defragmented holds the members that were already defragmented. It is shared by the successive operators
	// of a crash test; see callRecorder.defragmented.
	defragmented map[string]bool
}

// newFixture creates a namespace. Call create to create the cluster.
func newFixture(ctx context.Context) *fixture {
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "t-"}}
	Expect(kube.Create(ctx, ns)).To(Succeed())
	f := &fixture{ctx: ctx, namespace: ns.Name, name: "x", events: &eventLog{}, serveTimeout: waitTimeout, defragmented: map[string]bool{}}
	f.kubelet = startKubelet(f.namespace)
	f.fake = f.kubelet.fake(f.name)
	return f
}

func (f *fixture) create(replicas int32, change ...func(*v1alpha1.MetaStoreCluster)) {
	c := &v1alpha1.MetaStoreCluster{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.namespace, Name: f.name},
		Spec: v1alpha1.MetaStoreClusterSpec{
			Replicas: replicas, Engine: v1alpha1.EngineMemory,
			Storage: v1alpha1.StorageSpec{Size: resource.MustParse("1Gi"), StorageClassName: ptr.To("grows")},
		},
	}
	for _, fn := range change {
		fn(c)
	}
	Expect(kube.Create(f.ctx, c)).To(Succeed())
}

func (f *fixture) key() client.ObjectKey {
	return client.ObjectKey{Namespace: f.namespace, Name: f.name}
}

func (f *fixture) cluster() *v1alpha1.MetaStoreCluster {
	c := &v1alpha1.MetaStoreCluster{}
	Expect(kube.Get(f.ctx, f.key(), c)).To(Succeed())
	return c
}

// edit patches the cluster.
func (f *fixture) edit(fn func(*v1alpha1.MetaStoreCluster)) {
	patchObject(f.ctx, f.cluster(), fn)
}

// patchObject applies fn to an object as a merge patch. An update would conflict with concurrent writers.
func patchObject[T client.Object](ctx context.Context, o T, fn func(T), options ...client.PatchOption) {
	GinkgoHelper()
	base := o.DeepCopyObject().(T)
	fn(o)
	Expect(kube.Patch(ctx, o, client.MergeFrom(base), options...)).To(Succeed())
}

func (f *fixture) scale(replicas int32) {
	f.edit(func(c *v1alpha1.MetaStoreCluster) { c.Spec.Replicas = replicas })
}

// memberSelector selects the cluster's member pods.
func (f *fixture) memberSelector() []client.ListOption {
	return []client.ListOption{client.InNamespace(f.namespace), client.MatchingLabels(resources.SelectorLabels(f.name))}
}

func (f *fixture) pods() map[string]corev1.Pod {
	list := &corev1.PodList{}
	Expect(kube.List(f.ctx, list, f.memberSelector()...)).To(Succeed())
	out := map[string]corev1.Pod{}
	for _, p := range list.Items {
		out[p.Name] = p
	}
	return out
}

// pvcs returns the members' PVCs. It matches them by name, because user-created PVCs may have other labels.
func (f *fixture) pvcs() map[string]corev1.PersistentVolumeClaim {
	list := &corev1.PersistentVolumeClaimList{}
	Expect(kube.List(f.ctx, list, client.InNamespace(f.namespace))).To(Succeed())
	out := map[string]corev1.PersistentVolumeClaim{}
	for _, c := range list.Items {
		if _, ok := resources.ParsePodOrdinal(resources.DataVolumeName+"-"+f.name, c.Name); ok {
			out[c.Name] = c
		}
	}
	return out
}

func (f *fixture) statefulSet() *appsv1.StatefulSet {
	s := &appsv1.StatefulSet{}
	Expect(kube.Get(f.ctx, f.key(), s)).To(Succeed())
	return s
}

// memberIDs returns the member IDs in the status by pod name.
func (f *fixture) memberIDs() map[string]string {
	out := map[string]string{}
	for _, m := range f.cluster().Status.Members {
		out[m.Name] = m.ID
	}
	return out
}

// notConvergedReason describes why the cluster is not yet Ready at its desired size without leftover objects.
// It returns "" once the cluster has converged.
func (f *fixture) notConvergedReason(c *v1alpha1.MetaStoreCluster) string {
	n := int(c.Spec.Replicas)
	ready := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionReady)
	view := f.fake.Observe(f.ctx, []string{resources.ClientURL(c, 0, false)})
	switch {
	case ready == nil || ready.Status != metav1.ConditionTrue:
		return fmt.Sprintf("Ready is %+v", ready)
	case ready.ObservedGeneration != c.Generation || c.Status.ObservedGeneration != c.Generation:
		return fmt.Sprintf("generation %d, observed %d", c.Generation, c.Status.ObservedGeneration)
	case len(c.Status.Members) != n || int(c.Status.ReadyReplicas) != n:
		return fmt.Sprintf("%d members, %d ready", len(c.Status.Members), c.Status.ReadyReplicas)
	case len(view.Members) != n:
		return fmt.Sprintf("%d members in the member list", len(view.Members))
	}
	// The operator patches the fields that differ from its cache. If the leader has changed and changed back
	// while the cache was behind, status.leader is corrected by the next reconcile.
	for _, m := range c.Status.Members {
		if m.Role == v1alpha1.RoleLeader && m.Name != c.Status.Leader {
			return fmt.Sprintf("status.leader is %q, but member %s is the leader", c.Status.Leader, m.Name)
		}
	}
	if pvcs, pods := f.pvcs(), f.pods(); len(pvcs) != n || len(pods) != n {
		return fmt.Sprintf("PVCs %v, pods %v", slices.Sorted(maps.Keys(pvcs)), slices.Sorted(maps.Keys(pods)))
	}
	return ""
}

// pollNotConvergedReason calls notConvergedReason for the current cluster object. It sends no request to the
// API server while the kubelet's cache shows that the cluster is not Ready.
func (f *fixture) pollNotConvergedReason() string {
	c := &v1alpha1.MetaStoreCluster{}
	if err := f.kubelet.client.Get(f.ctx, f.key(), c); err != nil {
		return err.Error()
	}
	ready := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionReady)
	if ready == nil || ready.Status != metav1.ConditionTrue || ready.ObservedGeneration != c.Generation {
		return fmt.Sprintf("Ready is %+v at generation %d", ready, c.Generation)
	}
	return f.notConvergedReason(f.cluster())
}

// bootstrap creates a Ready cluster and leaves no operator running. An operator with caches needs far fewer
// requests for this than reconcileUntilReady.
func (f *fixture) bootstrap(replicas int32, change ...func(*v1alpha1.MetaStoreCluster)) {
	GinkgoHelper()
	stop := f.startOperator()
	f.create(replicas, change...)
	f.awaitReady()
	stop()
}

func (f *fixture) awaitReady() {
	GinkgoHelper()
	Eventually(f.pollNotConvergedReason).WithTimeout(waitTimeout).Should(BeEmpty(), func() string {
		return fmt.Sprintf("status %+v\nchanges %v\nevents %v", f.cluster().Status, f.fake.ChangeLog(), f.events.all())
	})
}

// reconciler returns a new cluster reconciler with short timeouts.
func (f *fixture) reconciler(c client.Client, live client.Reader, access member.Client) *controller.ClusterReconciler {
	limits := plan.DefaultLimits()
	limits.RepairGracePeriod, limits.NodeOrQuorumLossGracePeriod, limits.MinRepairInterval = 200*time.Millisecond, 200*time.Millisecond, 0
	limits.OnlineExpansionTimeout = 2 * time.Second
	// Status timestamps have a resolution of one second.
	limits.PeerURLChangeInterval, limits.DefragmentInterval = 100*time.Millisecond, 2*time.Second
	return &controller.ClusterReconciler{
		Client: c, APIReader: live, EventRecorder: f.events, DefaultServerImage: "registry.test/metastore:1",
		UIDPolicy: f.users, PlannerLimits: limits, Now: time.Now,
		NewMemberClient: func(_ *v1alpha1.MetaStoreCluster, c member.Credentials) member.Client {
			f.fake.SetClientPasswords(c.RootPasswords)
			return access
		},
		WatchNamespace: f.namespace,
		ClusterDomain:  "kube.test",
		CertificateLifetimes: pki.Lifetimes{
			CA: 1000 * time.Hour, LeafCertificate: 90 * time.Hour, SecretPropagationDelay: 300 * time.Millisecond,
		},
		RequeueIntervals: controller.RequeueIntervals{
			// Watch events trigger most reconciles. Shorter requeue intervals would only add reconciles that
			// have nothing to do.
			DelayAfterChange: 50 * time.Millisecond, WaitingPollInterval: 400 * time.Millisecond, IdlePollInterval: time.Second,
			InitialErrorBackoff: 20 * time.Millisecond, MaxErrorBackoff: 200 * time.Millisecond,
		},
	}
}

// startOperator runs a manager for the fixture's namespace with the operator's RBAC permissions, and returns
// a function that stops it.
func (f *fixture) startOperator() (stop func()) { return f.startOperatorAs(operatorConfig) }

// startOperatorAs is like startOperator, with the permissions of the given user.
func (f *fixture) startOperatorAs(config *rest.Config) (stop func()) {
	mgr := newManager(config, f.namespace)
	Expect(f.restoreReconciler(mgr.GetClient(), mgr.GetAPIReader()).SetupWithManager(mgr)).To(Succeed())
	return f.run(mgr, f.reconciler(mgr.GetClient(), mgr.GetAPIReader(), f.fake))
}

func (f *fixture) run(mgr ctrl.Manager, r *controller.ClusterReconciler) (stop func()) {
	Expect(r.SetupWithManager(mgr)).To(Succeed())
	return startManager(mgr)
}

// eventLog records events in order.
type eventLog struct {
	mu   sync.Mutex
	list []string
}

func (l *eventLog) Eventf(_, _ runtime.Object, eventType, reason, action, note string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, fmt.Sprintf("%s %s %s: %s", eventType, action, reason, fmt.Sprintf(note, args...)))
}

func (l *eventLog) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}
