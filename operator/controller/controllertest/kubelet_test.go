package controllertest

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/operator/member/membertest"
	"metastore.io/metastore/operator/resources"
)

const (
	// tick is how often the kubelet looks at a pod, as a probe does.
	tick = 100 * time.Millisecond
	// missingTag is the tag of images that cannot be pulled.
	missingTag = ":missing"
	// growsUnused is the storage class of file systems that do not grow while a pod uses them.
	growsUnused = "grows-unused"
	// growsAlone is the storage class of volumes that do not grow while a pod uses them.
	growsAlone = "grows-alone"
	// imageMissing is for a container that was never started.
	imageMissing membertest.Exit = -1
)

// kubelet acts as the scheduler, the provisioner and the kubelet of a namespace. It binds pods
// and claims, runs a fake server in each pod, and ends pods that are being deleted. Like real
// servers, the fake ones read their settings from the ConfigMap when they start.
type kubelet struct {
	client client.Client
	// live reads from the API server, client from a cache.
	live client.Reader
	// stop stops the kubelet before the spec ends. Its fake servers continue to run.
	stop func()

	// steps is locked for reading during each step for a member's pod, so that hold can wait for it.
	steps sync.RWMutex

	mu sync.Mutex
	// fakes are the clusters, by name.
	fakes map[string]*membertest.Fake
	// held are members' pods that the kubelet leaves alone, as if their node were down.
	held map[types.UID]bool
	// command is the command of Jobs.
	command command
}

// fake returns the members of a cluster, and makes them at the first call. They outlive all
// objects in the API server, like data on volumes.
func (k *kubelet) fake(cluster string) *membertest.Fake {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.fakes[cluster] == nil {
		k.fakes[cluster] = membertest.NewFake()
	}
	return k.fakes[cluster]
}

// hold first waits for the steps that are under way: one of them could start a server again.
func (k *kubelet) hold(pod *corev1.Pod, on bool) {
	k.steps.Lock()
	defer k.steps.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held[pod.UID] = on
}

func (k *kubelet) holds(pod *corev1.Pod) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.held[pod.UID]
}

// startKubelet starts one that ends with the spec.
func startKubelet(namespace string) *kubelet {
	k := &kubelet{fakes: map[string]*membertest.Fake{}, held: map[types.UID]bool{}}
	mgr := newManager(admin, namespace, func(o *ctrl.Options) {
		o.Cache = cache.Options{DefaultNamespaces: map[string]cache.Config{namespace: {}}}
	})
	k.client, k.live = mgr.GetClient(), mgr.GetAPIReader()
	Expect(ctrl.NewControllerManagedBy(mgr).Named("kubelet").For(&corev1.Pod{}).
		WithOptions(controller.Options{MaxConcurrentReconciles: 4}).Complete(k)).To(Succeed())
	k.stop = startManager(mgr)
	return k
}

// Reconcile moves a pod one step on, and comes back with the next tick.
func (k *kubelet) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	again := ctrl.Result{RequeueAfter: tick}
	pod := &corev1.Pod{}
	if err := k.client.Get(ctx, req.NamespacedName, pod); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if pod.Labels[labelComponent] != resources.ComponentMember {
		if pod.DeletionTimestamp == nil && terminated(pod) {
			return ctrl.Result{}, nil
		}
		return again, k.runJob(ctx, pod)
	}
	k.steps.RLock()
	defer k.steps.RUnlock()
	if k.holds(pod) {
		return again, nil
	}
	cluster := pod.Labels[labelInstance]
	fake := k.fake(cluster)
	switch {
	case pod.DeletionTimestamp != nil:
		fake.Stop(pod.Name)
		if len(pod.Finalizers) > 0 && pod.Status.Phase != corev1.PodSucceeded {
			old := pod.DeepCopy()
			pod.Status.Phase = corev1.PodSucceeded
			return again, ignoreRaces(k.client.Status().Patch(ctx, pod, client.MergeFrom(old)))
		}
		if _, _, err := k.mount(ctx, pod); err != nil { // the driver goes on without it
			return again, err
		}
		return again, client.IgnoreNotFound(k.client.Delete(ctx, pod, client.GracePeriodSeconds(0)))
	case pod.Spec.NodeName == "":
		binding := &corev1.Binding{Target: corev1.ObjectReference{Kind: "Node", Name: nodeName}}
		return again, client.IgnoreNotFound(k.client.SubResource("binding").Create(ctx, pod, binding))
	}
	volume, ok, err := k.mount(ctx, pod)
	if err != nil || !ok {
		return again, err
	}
	if strings.HasSuffix(pod.Spec.Containers[0].Image, missingTag) {
		return again, k.tell(ctx, pod, imageMissing, false)
	}
	exit := membertest.Running
	if !fake.Alive(pod.Name) {
		fake.Stop(pod.Name)
		if exit, err = k.startServer(ctx, fake, pod, cluster, volume); err != nil {
			return again, err
		}
	}
	return again, k.tell(ctx, pod, exit, fake.Ready(pod.Name))
}

// mount binds the pod's claim, lets it grow, and returns the identity of its volume.
func (k *kubelet) mount(ctx context.Context, pod *corev1.Pod) (volume string, ok bool, err error) {
	claim := &corev1.PersistentVolumeClaim{}
	key := client.ObjectKey{Namespace: pod.Namespace, Name: resources.DataVolume + "-" + pod.Name}
	if err := k.client.Get(ctx, key, claim); err != nil {
		return "", false, client.IgnoreNotFound(err)
	}
	class := claim.Spec.StorageClassName
	if class == nil {
		return "", false, nil // there is no default one
	}
	if err := k.client.Get(ctx, client.ObjectKey{Name: *class}, &storagev1.StorageClass{}); err != nil {
		return "", false, client.IgnoreNotFound(err)
	}
	want := claim.Spec.Resources.Requests.Storage()
	if claim.Status.Phase != corev1.ClaimBound || claim.Status.Capacity.Storage().Cmp(*want) < 0 {
		if !waitsForPod(claim, pod) {
			claim.Status.Phase = corev1.ClaimBound
			claim.Status.Capacity = corev1.ResourceList{corev1.ResourceStorage: *want}
		}
		if err := k.client.Status().Update(ctx, claim); err != nil {
			return "", false, ignoreRaces(err)
		}
	}
	return string(claim.UID), true, nil
}

// waitsForPod tells whether a claim cannot grow before it has a newer pod, or no pod. It also
// notes this at the claim.
func waitsForPod(claim *corev1.PersistentVolumeClaim, pod *corev1.Pod) bool {
	if claim.Status.Phase != corev1.ClaimBound {
		return false
	}
	note := corev1.PersistentVolumeClaimCondition{Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now()}
	switch *claim.Spec.StorageClassName {
	case growsUnused:
		note.Type = corev1.PersistentVolumeClaimFileSystemResizePending
	case growsAlone:
		note.Type, note.Message = corev1.PersistentVolumeClaimControllerResizeError, "rpc error: code = FailedPrecondition desc = volume is in use"
	default:
		return false
	}
	i := slices.IndexFunc(claim.Status.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool { return c.Type == note.Type })
	if i < 0 {
		claim.Status.Conditions = append(claim.Status.Conditions, note)
		return true
	}
	if note.Message != "" && pod.Status.Phase != corev1.PodSucceeded ||
		note.Message == "" && !pod.CreationTimestamp.After(claim.Status.Conditions[i].LastTransitionTime.Time) {
		return true
	}
	claim.Status.Conditions = slices.Delete(claim.Status.Conditions, i, i+1)
	return false
}

// startServer starts a server with its settings. Like a real server, it ends at once if there
// are none.
func (k *kubelet) startServer(ctx context.Context, fake *membertest.Fake, pod *corev1.Pod, cluster, volume string) (membertest.Exit, error) {
	settings := &corev1.ConfigMap{}
	err := k.client.Get(ctx, client.ObjectKey{Namespace: pod.Namespace, Name: resources.MembersName(cluster)}, settings)
	if err != nil {
		return membertest.ExitOther, client.IgnoreNotFound(err)
	}
	var file struct {
		State string `json:"initial-cluster-state"`
		Peer  string `json:"initial-advertise-peer-urls"`
		Force string `json:"force-new-cluster-once"`
		Ports string `json:"listen-peer-urls"`
		Quota int64  `json:"quota-backend-bytes"`
		Token string `json:"initial-cluster-token"`
	}
	arguments := pod.Spec.Containers[0].Command
	name := filepath.Base(strings.Replace(arguments[len(arguments)-1], "$(POD_NAME)", pod.Name, 1))
	text, ok := settings.Data[name]
	if !ok {
		return membertest.ExitOther, nil
	}
	if err := yaml.Unmarshal([]byte(text), &file); err != nil {
		return membertest.ExitOther, err
	}
	if exit := fake.Token(volume, file.Token); exit != membertest.Running {
		return exit, nil
	}
	fake.Listen(pod.Name, strings.Contains(file.Ports, "http:"), strings.Contains(file.Ports, "https:"))
	exit := fake.Start(pod.Name, volume, file.Peer, file.State == "new", file.Force)
	if exit == membertest.Running {
		fake.Quota(pod.Name, file.Quota)
	}
	return exit, nil
}

// tell writes the pod's status when it has changed.
func (k *kubelet) tell(ctx context.Context, pod *corev1.Pod, exit membertest.Exit, ready bool) error {
	old := pod.DeepCopy()
	now := metav1.Now()
	status := corev1.ContainerStatus{Name: resources.Container, Image: "test", ImageID: "test", Ready: ready, Started: ptr.To(exit == membertest.Running)}
	switch exit {
	case membertest.Running:
		status.State.Running = &corev1.ContainerStateRunning{}
	case imageMissing:
		status.State.Waiting = &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff"}
	default:
		status.State.Waiting = &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}
		status.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{ExitCode: int32(exit), Reason: "Error"}
	}
	pod.Status.Phase = corev1.PodRunning
	pod.Status.PodIP = addressOf(pod.Name)
	pod.Status.PodIPs = []corev1.PodIP{{IP: pod.Status.PodIP}}
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{status}
	if pod.Status.StartTime == nil {
		pod.Status.StartTime = &now
	}
	want := corev1.ConditionFalse
	if ready {
		want = corev1.ConditionTrue
	}
	if c := readyCondition(pod); c == nil {
		pod.Status.Conditions = append(pod.Status.Conditions, corev1.PodCondition{Type: corev1.PodReady, Status: want, LastTransitionTime: now})
	} else if c.Status != want {
		c.Status, c.LastTransitionTime = want, now
	}
	return k.patchStatus(ctx, old, pod)
}

// patchStatus writes the pod's status if it differs from that of old.
func (k *kubelet) patchStatus(ctx context.Context, old, pod *corev1.Pod) error {
	if equality.Semantic.DeepEqual(old.Status, pod.Status) {
		return nil
	}
	return ignoreRaces(k.client.Status().Patch(ctx, pod, client.MergeFrom(old)))
}

// addressOf is the address of a member's pod. It ends with the ordinal.
func addressOf(pod string) string { return "10.0.0." + pod[strings.LastIndexByte(pod, '-')+1:] }

// ignoreRaces lets the next tick see what somebody else has changed meanwhile.
func ignoreRaces(err error) error {
	if apierrors.IsConflict(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}
