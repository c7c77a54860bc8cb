package controllertest

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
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
	// probeInterval is how often the fake kubelet checks a pod.
	probeInterval = 100 * time.Millisecond
	// missingTag is the tag of images that cannot be pulled.
	missingTag = ":missing"
	// crashingTag is the tag of images whose sidecars keep exiting.
	crashingTag = ":crashing"
	// classResizeOnRestart is a storage class whose file systems are expanded only for a new pod.
	classResizeOnRestart = "grows-unused"
	// classResizeOffline is a storage class whose volumes are expanded only while no pod uses them.
	classResizeOffline = "grows-alone"
	// imageMissing is the exit status of a container that never started.
	imageMissing membertest.ExitCode = -1
)

// kubelet fakes the scheduler, the provisioner and the kubelet for one namespace. It binds pods and PVCs,
// runs a fake server in each pod, and terminates deleted pods. Like real servers, the fake ones read their
// config from the ConfigMap at startup.
type kubelet struct {
	client client.Client
	// live reads from the API server, whereas client reads from a cache.
	live client.Reader
	// stop stops the fake kubelet before the spec ends. Its fake servers continue to run.
	stop func()

	// steps is read-locked during each reconcile of a member pod, so that the hold method can wait for
	// running reconciles.
	steps sync.RWMutex

	// phaseWithSidecar, if set, is the phase of a Job's pod after its command has exited: Running for an
	// injected sidecar that never exits, and Failed for one that fails.
	phaseWithSidecar atomic.Pointer[corev1.PodPhase]

	mu sync.Mutex
	// fakes maps cluster names to their fake members.
	fakes map[string]*membertest.FakeCluster
	// held contains the member pods that the kubelet ignores, as if their node were down.
	held map[types.UID]bool
	// command is the fake command that the pods of Jobs run.
	command jobCommand
	// processes, if not nil, runs real servers in member pods instead of fake ones.
	processes *memberProcesses
}

// fake returns the fake members of a cluster, creating them on first use. Like data on volumes, they outlive
// all API objects.
func (k *kubelet) fake(cluster string) *membertest.FakeCluster {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.fakes[cluster] == nil {
		k.fakes[cluster] = membertest.NewFakeCluster()
	}
	return k.fakes[cluster]
}

// hold makes the fake kubelet ignore a pod, or stop ignoring it. It first waits for running reconciles, one
// of which could restart the pod's server.
func (k *kubelet) hold(pod *corev1.Pod, on bool) {
	k.steps.Lock()
	defer k.steps.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held[pod.UID] = on
}

func (k *kubelet) isHeld(pod *corev1.Pod) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.held[pod.UID]
}

func (k *kubelet) memberProcesses() *memberProcesses {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.processes
}

// startKubelet starts a kubelet that stops when the spec ends.
func startKubelet(namespace string) *kubelet {
	k := &kubelet{fakes: map[string]*membertest.FakeCluster{}, held: map[types.UID]bool{}}
	mgr := newManager(adminConfig, namespace, func(o *ctrl.Options) {
		o.Cache = cache.Options{DefaultNamespaces: map[string]cache.Config{namespace: {}}}
	})
	k.client, k.live = mgr.GetClient(), mgr.GetAPIReader()
	Expect(ctrl.NewControllerManagedBy(mgr).Named("kubelet").For(&corev1.Pod{}).
		WithOptions(controller.Options{MaxConcurrentReconciles: 4}).Complete(k)).To(Succeed())
	k.stop = startManager(mgr)
	return k
}

// Reconcile advances a pod by one step and requeues it after probeInterval.
func (k *kubelet) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	again := ctrl.Result{RequeueAfter: probeInterval}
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
	if k.isHeld(pod) {
		return again, nil
	}
	cluster := pod.Labels[labelInstance]
	fake := k.fake(cluster)
	switch {
	case pod.DeletionTimestamp != nil:
		fake.StopServer(pod.Name)
		if p := k.memberProcesses(); p != nil {
			p.kill(pod.Name)
		}
		if len(pod.Finalizers) > 0 && pod.Status.Phase != corev1.PodSucceeded {
			old := pod.DeepCopy()
			pod.Status.Phase = corev1.PodSucceeded
			return again, ignoreRaces(k.client.Status().Patch(ctx, pod, client.MergeFrom(old)))
		}
		if _, _, err := k.mount(ctx, pod); err != nil { // the CSI driver expands the volume without the pod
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
		return again, k.reportStatus(ctx, pod, imageMissing, false)
	}
	if p := k.memberProcesses(); p != nil {
		return again, p.syncPod(ctx, pod, volume)
	}
	exit := membertest.StillRunning
	if !fake.IsServerRunning(pod.Name) {
		fake.StopServer(pod.Name)
		if exit, err = k.startServer(ctx, fake, pod, cluster, volume); err != nil {
			return again, err
		}
	}
	return again, k.reportStatus(ctx, pod, exit, fake.IsServerReady(pod.Name))
}

// mount binds and expands the pod's PVC, and returns the ID of its volume.
func (k *kubelet) mount(ctx context.Context, pod *corev1.Pod) (volume string, ok bool, err error) {
	pvc := &corev1.PersistentVolumeClaim{}
	key := client.ObjectKey{Namespace: pod.Namespace, Name: resources.DataVolumeName + "-" + pod.Name}
	if err := k.client.Get(ctx, key, pvc); err != nil {
		return "", false, client.IgnoreNotFound(err)
	}
	class := pvc.Spec.StorageClassName
	if class == nil {
		return "", false, nil // there is no default storage class
	}
	if err := k.client.Get(ctx, client.ObjectKey{Name: *class}, &storagev1.StorageClass{}); err != nil {
		return "", false, client.IgnoreNotFound(err)
	}
	want := pvc.Spec.Resources.Requests.Storage()
	if pvc.Status.Phase != corev1.ClaimBound || pvc.Status.Capacity.Storage().Cmp(*want) < 0 {
		if !resizeBlockedByPod(pvc, pod) {
			pvc.Status.Phase = corev1.ClaimBound
			pvc.Status.Capacity = corev1.ResourceList{corev1.ResourceStorage: *want}
		}
		if err := k.client.Status().Update(ctx, pvc); err != nil {
			return "", false, ignoreRaces(err)
		}
	}
	return string(pvc.UID), true, nil
}

// resizeBlockedByPod reports whether the PVC's expansion must wait until the pod is recreated or stopped. It
// records that in a PVC condition.
func resizeBlockedByPod(pvc *corev1.PersistentVolumeClaim, pod *corev1.Pod) bool {
	if pvc.Status.Phase != corev1.ClaimBound {
		return false
	}
	note := corev1.PersistentVolumeClaimCondition{Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now()}
	switch *pvc.Spec.StorageClassName {
	case classResizeOnRestart:
		note.Type = corev1.PersistentVolumeClaimFileSystemResizePending
	case classResizeOffline:
		note.Type, note.Message = corev1.PersistentVolumeClaimControllerResizeError,
			"rpc error: code = FailedPrecondition desc = volume is in use"
	default:
		return false
	}
	i := slices.IndexFunc(pvc.Status.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool { return c.Type == note.Type })
	if i < 0 {
		pvc.Status.Conditions = append(pvc.Status.Conditions, note)
		return true
	}
	if note.Message != "" && pod.Status.Phase != corev1.PodSucceeded ||
		note.Message == "" && !pod.CreationTimestamp.After(pvc.Status.Conditions[i].LastTransitionTime.Time) {
		return true
	}
	pvc.Status.Conditions = slices.Delete(pvc.Status.Conditions, i, i+1)
	return false
}

// startServer starts a fake server with the pod's config. Like a real server, it exits immediately if there
// is no config.
func (k *kubelet) startServer(
	ctx context.Context, fake *membertest.FakeCluster, pod *corev1.Pod, cluster, volume string,
) (membertest.ExitCode, error) {
	settings := &corev1.ConfigMap{}
	err := k.client.Get(ctx, client.ObjectKey{Namespace: pod.Namespace, Name: resources.ConfigMapName(cluster)}, settings)
	if err != nil {
		return membertest.ExitOtherError, client.IgnoreNotFound(err)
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
		return membertest.ExitOtherError, nil
	}
	if err := yaml.Unmarshal([]byte(text), &file); err != nil {
		return membertest.ExitOtherError, err
	}
	if exit := fake.CheckClusterToken(volume, file.Token); exit != membertest.StillRunning {
		return exit, nil
	}
	fake.SetPeerListeners(pod.Name, strings.Contains(file.Ports, "http:"), strings.Contains(file.Ports, "https:"))
	exit := fake.StartServer(pod.Name, volume, file.Peer, file.State == "new", file.Force)
	if exit == membertest.StillRunning {
		fake.SetQuota(pod.Name, file.Quota)
	}
	return exit, nil
}

// reportStatus updates the pod's status if it has changed.
func (k *kubelet) reportStatus(ctx context.Context, pod *corev1.Pod, exit membertest.ExitCode, ready bool) error {
	return k.reportStatusWithLog(ctx, pod, exit, ready, "")
}

// reportStatusWithLog is like reportStatus, with the end of the log of a server that has exited.
func (k *kubelet) reportStatusWithLog(
	ctx context.Context, pod *corev1.Pod, exit membertest.ExitCode, ready bool, log string,
) error {
	old := pod.DeepCopy()
	now := metav1.Now()
	status := corev1.ContainerStatus{
		Name: resources.MemberContainerName, Image: "test", ImageID: "test", Ready: ready, Started: ptr.To(exit == membertest.StillRunning),
	}
	switch exit {
	case membertest.StillRunning:
		status.State.Running = &corev1.ContainerStateRunning{}
	case imageMissing:
		status.State.Waiting = &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff"}
	default:
		status.State.Waiting = &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}
		status.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{ExitCode: int32(exit), Reason: "Error"}
		if pod.Spec.Containers[0].TerminationMessagePolicy == corev1.TerminationMessageFallbackToLogsOnError {
			status.LastTerminationState.Terminated.Message = log
		}
	}
	pod.Status.Phase = corev1.PodRunning
	pod.Status.PodIP = podIP(pod.Name)
	pod.Status.PodIPs = []corev1.PodIP{{IP: pod.Status.PodIP}}
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{status}
	for _, c := range pod.Spec.Containers[1:] {
		sidecar := sidecarStatus(c)
		pod.Status.ContainerStatuses = append(pod.Status.ContainerStatuses, sidecar)
		ready = ready && sidecar.Ready
	}
	if pod.Status.StartTime == nil {
		pod.Status.StartTime = &now
	}
	want := corev1.ConditionFalse
	if ready {
		want = corev1.ConditionTrue
	}
	if c := readyCondition(pod); c == nil {
		pod.Status.Conditions = append(pod.Status.Conditions,
			corev1.PodCondition{Type: corev1.PodReady, Status: want, LastTransitionTime: now})
	} else if c.Status != want {
		c.Status, c.LastTransitionTime = want, now
	}
	return k.patchStatus(ctx, old, pod)
}

func sidecarStatus(c corev1.Container) corev1.ContainerStatus {
	s := corev1.ContainerStatus{Name: c.Name, Image: "test", ImageID: "test"}
	switch {
	case strings.HasSuffix(c.Image, missingTag):
		s.State.Waiting = &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff"}
	case strings.HasSuffix(c.Image, crashingTag):
		s.State.Waiting = &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}
		s.LastTerminationState.Terminated = &corev1.ContainerStateTerminated{ExitCode: 3, Reason: "Error"}
	default:
		s.State.Running = &corev1.ContainerStateRunning{}
		s.Ready = true
	}
	return s
}

// patchStatus writes the pod's status if it differs from that of old.
func (k *kubelet) patchStatus(ctx context.Context, old, pod *corev1.Pod) error {
	if equality.Semantic.DeepEqual(old.Status, pod.Status) {
		return nil
	}
	return ignoreRaces(k.client.Status().Patch(ctx, pod, client.MergeFrom(old)))
}

// podIP returns the IP address of a member pod, which ends with the ordinal.
func podIP(pod string) string { return "10.0.0." + pod[strings.LastIndexByte(pod, '-')+1:] }

// ignoreRaces ignores Conflict and NotFound errors; the next reconcile sees the concurrent change.
func ignoreRaces(err error) error {
	if apierrors.IsConflict(err) {
		return nil
	}
	return client.IgnoreNotFound(err)
}
