package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/memberpvc"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// nodeNotReadyGracePeriod is how long a node must be NotReady to be considered down.
const nodeNotReadyGracePeriod = 30 * time.Second

// kubeletSyncDelay is how long a kubelet may take to notice a pod that was scheduled to its node.
const kubeletSyncDelay = 10 * time.Second

// staticPVBindTimeout is how long a PVC without a storage class may wait to be bound to a pre-provisioned
// volume.
const staticPVBindTimeout = 10 * time.Second

func sortedOrdinals[V any](m map[int]V) []int { return slices.Sorted(maps.Keys(m)) }

// toPlannerPod converts a pod to the planner's input.
func toPlannerPod(p *corev1.Pod) plan.Pod {
	f := plan.Pod{
		ControllerRevision:    p.Labels["controller-revision-hash"],
		CreatedAt:             p.CreationTimestamp.Time,
		ReadyChangedAt:        p.CreationTimestamp.Time,
		Running:               isServerContainerRunning(p),
		WaitingReason:         podWaitingReason(p),
		Terminating:           p.DeletionTimestamp != nil,
		HasExpansionFinalizer: slices.Contains(p.Finalizers, finalizerOfflineExpansion),
		TLSModes:              resources.TLSModesFromAnnotations(p.Annotations),
	}
	if c := kube.PodCondition(p, corev1.PodReady); c != nil {
		f.Ready = c.Status == corev1.ConditionTrue
		f.ReadyChangedAt = c.LastTransitionTime.Time
		f.WasReady = f.Ready || podWasReady(p, c)
	}
	if c := kube.PodCondition(p, corev1.PodScheduled); c != nil {
		f.Unschedulable = c.Status == corev1.ConditionFalse
		f.ViolatesTopologySpread = violatesTopologySpread(c)
	}
	if p.DeletionTimestamp != nil {
		// Kubernetes sets the deletion timestamp to the end of the grace period, not to the time of the
		// delete request.
		f.TerminatingSince = p.DeletionTimestamp.Time
	}
	if s := serverContainerStatus(p); s != nil && s.State.Running != nil {
		f.StartedAt = s.State.Running.StartedAt.Time
		f.PassedStartupProbe = s.Started != nil && *s.Started
	} else if s != nil {
		f.ExitCode = containerExitCode(s)
	}
	return f
}

// podWasReady reports whether an unready pod was ready earlier. The kubelet sets Ready to False right after
// the pod is scheduled, so if the condition last changed much later than that, the pod was ready in between.
func podWasReady(p *corev1.Pod, ready *corev1.PodCondition) bool {
	scheduled := kube.PodCondition(p, corev1.PodScheduled)
	return scheduled != nil && ready.LastTransitionTime.Sub(scheduled.LastTransitionTime.Time) > kubeletSyncDelay
}

func serverContainerStatus(p *corev1.Pod) *corev1.ContainerStatus {
	for i := range p.Status.ContainerStatuses {
		if p.Status.ContainerStatuses[i].Name == resources.MemberContainerName {
			return &p.Status.ContainerStatuses[i]
		}
	}
	return nil
}

func isServerContainerRunning(p *corev1.Pod) bool {
	s := serverContainerStatus(p)
	return s != nil && s.State.Running != nil
}

func containerExitCode(s *corev1.ContainerStatus) int {
	switch {
	case s.State.Terminated != nil:
		return int(s.State.Terminated.ExitCode)
	case s.LastTerminationState.Terminated != nil:
		return int(s.LastTerminationState.Terminated.ExitCode)
	}
	return 0
}

// podWaitingReason returns the kubelet's or scheduler's reason why the server is not running.
func podWaitingReason(p *corev1.Pod) string {
	if s := serverContainerStatus(p); s != nil {
		switch {
		case s.State.Waiting != nil:
			return s.State.Waiting.Reason
		case s.State.Terminated != nil:
			return s.State.Terminated.Reason
		}
		return ""
	}
	if c := kube.PodCondition(p, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionFalse {
		advice := "add capacity, or change spec.resources or spec.podTemplate"
		if violatesTopologySpread(c) {
			advice = "add a node or zone, delete the pod's PVC if its volume cannot move there, " +
				"or change spec.requiredSpread or spec.podTemplate"
		}
		return fmt.Sprintf("the pod is unschedulable (%s); %s", strings.TrimSuffix(c.Message, "."), advice)
	}
	return ""
}

// violatesTopologySpread reports whether the scheduler has rejected a node because of a topology spread
// constraint. It matches the message of the PodScheduled condition, because Kubernetes reports this nowhere
// else.
func violatesTopologySpread(scheduled *corev1.PodCondition) bool {
	return strings.Contains(scheduled.Message, "topology spread constraints")
}

// fillNodeState records whether the node of an unready or terminating pod is deleted or unreachable. If the
// operator may not read Nodes because it is namespace-scoped, the node is assumed to be up.
func (r *Reconciler) fillNodeState(ctx context.Context, now time.Time, name string, f *plan.Pod) error {
	healthy := f.Ready && !f.Terminating
	if name == "" || healthy {
		return nil
	}
	node := &corev1.Node{}
	err := r.APIReader.Get(ctx, client.ObjectKey{Name: name}, node)
	switch {
	case apierrors.IsNotFound(err):
		f.NodeDeleted = true
		return nil
	case apierrors.IsForbidden(err):
		return nil
	case err != nil:
		return err
	}
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue {
			f.NodeUnreachable = now.Sub(c.LastTransitionTime.Time) >= nodeNotReadyGracePeriod
		}
	}
	return nil
}

// toPlannerVolume converts a PVC to the planner's input. The storage class of a bound PVC is read only if the
// PVC is too small or may need automatic expansion.
func (r *Reconciler) toPlannerVolume(
	ctx context.Context, c *corev1.PersistentVolumeClaim, wantBytes int64, mayGrow bool,
) (plan.Volume, error) {
	f := plan.Volume{
		CreatedAt:            c.CreationTimestamp.Time,
		RequestedBytes:       c.Spec.Resources.Requests.Storage().Value(),
		Terminating:          c.DeletionTimestamp != nil,
		PersistentVolumeLost: c.Status.Phase == corev1.ClaimLost,
		MemberID:             plan.MemberID(parseHexID(c.Annotations[annotationMemberID])),
		ClusterID:            parseHexID(c.Annotations[memberpvc.AnnotationClusterID]),
		UsesPeerTLS:          c.Annotations[annotationPeerTLS] == "true",
	}
	f.CapacityBytes = c.Status.Capacity.Storage().Value()
	var err error
	switch {
	case c.Status.Phase != corev1.ClaimBound:
		// An unbound PVC cannot be resized, so it is treated as large enough.
		f.RequestedBytes = max(f.RequestedBytes, wantBytes)
		f.CapacityBytes = f.RequestedBytes
		f.Unbound = c.Status.Phase == corev1.ClaimPending && c.Spec.VolumeName == ""
		if f.Unbound {
			f.StorageClassError, err = r.unboundPVCProblem(ctx, c)
		}
	case f.RequestedBytes < wantBytes || mayGrow:
		f.Expandable, err = r.storageClassAllowsExpansion(ctx, c.Spec.StorageClassName)
	}
	return f, err
}

// unboundPVCProblem returns a message if the storage class of a PVC does not exist, or if the PVC has no
// class and there is no default class. Otherwise it returns "".
func (r *Reconciler) unboundPVCProblem(ctx context.Context, c *corev1.PersistentVolumeClaim) (string, error) {
	class := c.Spec.StorageClassName
	if class == nil && r.Now().Sub(c.CreationTimestamp.Time) > staticPVBindTimeout {
		return "no volume can be provisioned for PVC " + c.Name + ": it has no storage class and there is no default StorageClass; set " +
			"spec.storage.storageClassName, or mark a StorageClass as the default", nil
	}
	return r.checkStorageClass(ctx, class)
}

// checkStorageClass returns a message if the storage class does not exist. It returns "" if the class exists
// or none is specified.
func (r *Reconciler) checkStorageClass(ctx context.Context, class *string) (string, error) {
	if class == nil || *class == "" {
		return "", nil
	}
	err := r.APIReader.Get(ctx, client.ObjectKey{Name: *class}, &storagev1.StorageClass{})
	switch {
	case apierrors.IsNotFound(err):
		return fmt.Sprintf("the storage class %s does not exist; create it, or change spec.storage.storageClassName", *class), nil
	// A namespace-scoped operator may not read StorageClasses, so assume that the class exists.
	case apierrors.IsForbidden(err):
		return "", nil
	}
	return "", err
}

// storageClassAllowsExpansion reports whether a storage class allows volume expansion. If the operator may
// not read StorageClasses, it returns true and lets the API server decide when the PVC is patched.
func (r *Reconciler) storageClassAllowsExpansion(ctx context.Context, class *string) (bool, error) {
	if class == nil || *class == "" {
		return false, nil
	}
	sc := &storagev1.StorageClass{}
	err := r.APIReader.Get(ctx, client.ObjectKey{Name: *class}, sc)
	switch {
	case apierrors.IsForbidden(err):
		return true, nil
	case apierrors.IsNotFound(err):
		return false, nil
	case err != nil:
		return false, err
	}
	return sc.AllowVolumeExpansion != nil && *sc.AllowVolumeExpansion, nil
}

// toPlannerMembers converts the cluster's member list to the planner's input, and finds each member's pod
// ordinal from the member ID on a PVC or from the peer URL. The position in the member list cannot be used,
// because it is arbitrary; nor can the name, which is empty until a member has started.
func (o *observedCluster) toPlannerMembers() []plan.Member {
	leader := o.leaderID()
	committed := o.highestCommitIndex()
	out := make([]plan.Member, 0, len(o.memberResponses.Members))
	for _, m := range o.memberResponses.Members {
		f := plan.Member{ID: plan.MemberID(m.ID), IsLearner: m.IsLearner, HasStarted: m.Name != ""}
		f.Ordinal, f.UsesPeerTLS = o.memberOrdinalFromPeerURL(m)
		if recorded := o.memberOrdinalFromPVC(m); recorded >= 0 {
			f.PeerURLMismatch = recorded != f.Ordinal
			f.Ordinal = recorded
		}
		if s, ok := o.reportedMemberStatus(f.Ordinal); ok && s.ID == m.ID && s.ClusterID == o.memberResponses.ClusterID {
			f.Responsive = true
			f.IsLeader = m.ID == leader
			f.HasNoLeader = s.LeaderID == 0
			// A member with a slow disk applies entries before they are in its log.
			f.LagEntries = committed - min(committed, s.AppliedIndex, cmp.Or(s.LastLogIndex, s.AppliedIndex))
			f.DBSizeBytes = s.DBSizeBytes
			f.DBSizeInUseBytes = s.DBUsedBytes
			f.QuotaBytes = s.QuotaBytes
			f.HistoryCompacted = s.IsFullyCompacted
			f.IndexMemory = plan.IndexMemory(s.IndexMemory)
		}
		out = append(out, f)
	}
	return out
}

// memberOrdinalFromPVC returns the pod ordinal of the PVC that is annotated with the ID of member m, or -1 if
// there is none. This annotation is more reliable than the peer URL, which can be edited manually or become
// stale when the volumes move to another namespace.
func (o *observedCluster) memberOrdinalFromPVC(m member.Member) int {
	for _, ordinal := range sortedOrdinals(o.pvcsByOrdinal) {
		a := o.pvcsByOrdinal[ordinal].Annotations
		if a[annotationMemberID] == formatHexID(uint64(m.ID)) &&
			a[memberpvc.AnnotationClusterID] == formatHexID(o.memberResponses.ClusterID) {
			return ordinal
		}
	}
	return -1
}

// memberOrdinalFromPeerURL returns the ordinal in the peer URL of m, and whether that URL uses https. The
// ordinal is -1 if the URL does not belong to a pod of this cluster.
func (o *observedCluster) memberOrdinalFromPeerURL(m member.Member) (ordinal int, secure bool) {
	for _, raw := range m.PeerURLs {
		u, err := url.Parse(raw)
		if err != nil {
			continue
		}
		pod, _, _ := strings.Cut(u.Hostname(), ".")
		secure = u.Scheme == "https"
		if ordinal, ok := resources.ParsePodOrdinal(o.cluster.Name, pod); ok && resources.PeerURL(o.cluster, ordinal, secure) == raw {
			return ordinal, secure
		}
	}
	return -1, secure
}

// leaderID returns the ID of the Raft leader according to the responding member with the highest term, or 0
// if that member knows no leader.
func (o *observedCluster) leaderID() member.ID {
	var best member.Status
	for _, s := range o.memberResponses.StatusByEndpoint {
		winsTie := s.RaftTerm == best.RaftTerm && s.LeaderID > best.LeaderID
		if s.RaftTerm > best.RaftTerm || winsTie {
			best = s
		}
	}
	return best.LeaderID
}

// highestCommitIndex returns the highest commit index that any member reports.
func (o *observedCluster) highestCommitIndex() uint64 {
	var index uint64
	for _, s := range o.memberResponses.StatusByEndpoint {
		index = max(index, s.RaftIndex)
	}
	return index
}

func formatHexID(id uint64) string { return strconv.FormatUint(id, 16) }

// parseHexID is the inverse of formatHexID. It returns 0 for invalid input.
func parseHexID(s string) uint64 {
	id, err := strconv.ParseUint(s, 16, 64)
	if err != nil {
		return 0
	}
	return id
}
