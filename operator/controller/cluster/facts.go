package cluster

import (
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
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// nodeDownAfter is how long a node has to be unready to count as down.
const nodeDownAfter = 30 * time.Second

// kubeletNotices is how long a kubelet may take to see a pod that is scheduled to its node.
const kubeletNotices = 10 * time.Second

// volumePatience is how long a claim without a class may wait for a volume that somebody
// has made for it.
const volumePatience = 10 * time.Second

func ordinals[V any](m map[int]V) []int { return slices.Sorted(maps.Keys(m)) }

// podFacts reduces a pod to what the planner judges by.
func podFacts(p *corev1.Pod) plan.Pod {
	f := plan.Pod{
		Revision:       p.Labels["controller-revision-hash"],
		CreatedAt:      p.CreationTimestamp.Time,
		ReadyChangedAt: p.CreationTimestamp.Time,
		Running:        running(p),
		Waiting:        waiting(p),
		Terminating:    p.DeletionTimestamp != nil,
		Kept:           slices.Contains(p.Finalizers, finalizerGrowth),
		Modes:          resources.Modes(p.Annotations),
	}
	if c := kube.PodCondition(p, corev1.PodReady); c != nil {
		f.Ready = c.Status == corev1.ConditionTrue
		f.ReadyChangedAt = c.LastTransitionTime.Time
		f.WasReady = f.Ready || wasReady(p, c)
	}
	if c := kube.PodCondition(p, corev1.PodScheduled); c != nil {
		f.Unscheduled = c.Status == corev1.ConditionFalse
		f.ViolatesSpread = violatesSpread(c)
	}
	if p.DeletionTimestamp != nil {
		// Kubernetes sets the timestamp to the end of the grace period.
		f.TerminatingAt = p.DeletionTimestamp.Time
	}
	if s := serverStatus(p); s != nil && s.State.Running != nil {
		f.StartedAt = s.State.Running.StartedAt.Time
	} else if s != nil {
		f.ExitCode = exitCode(s)
		f.Refused = startProblem(p, s)
	}
	return f
}

// wasReady tells whether a pod that is not ready has been so before. The kubelet says that a pod is
// not ready as soon as it has been scheduled, and once more if it is no longer ready.
func wasReady(p *corev1.Pod, ready *corev1.PodCondition) bool {
	scheduled := kube.PodCondition(p, corev1.PodScheduled)
	return scheduled != nil && ready.LastTransitionTime.Sub(scheduled.LastTransitionTime.Time) > kubeletNotices
}

// startProblem explains what a person has to change before the kubelet can start the server;
// empty: nothing.
func startProblem(p *corev1.Pod, s *corev1.ContainerStatus) string {
	if s.State.Waiting == nil {
		return ""
	}
	switch s.State.Waiting.Reason {
	case "ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull":
		return fmt.Sprintf("pod %s cannot get its image %s; name one that exists in spec.version or spec.image, or give access to it (spec.podTemplate.spec.imagePullSecrets)",
			p.Name, p.Spec.Containers[0].Image)
	case "CreateContainerConfigError", "CreateContainerError":
		return fmt.Sprintf("the container of pod %s cannot be made: %s", p.Name, s.State.Waiting.Message)
	}
	return ""
}

func serverStatus(p *corev1.Pod) *corev1.ContainerStatus {
	for i := range p.Status.ContainerStatuses {
		if p.Status.ContainerStatuses[i].Name == resources.Container {
			return &p.Status.ContainerStatuses[i]
		}
	}
	return nil
}

func running(p *corev1.Pod) bool {
	s := serverStatus(p)
	return s != nil && s.State.Running != nil
}

func exitCode(s *corev1.ContainerStatus) int {
	switch {
	case s.State.Terminated != nil:
		return int(s.State.Terminated.ExitCode)
	case s.LastTerminationState.Terminated != nil:
		return int(s.LastTerminationState.Terminated.ExitCode)
	}
	return 0
}

// waiting is why the server does not run, as the kubelet or the scheduler gives it.
func waiting(p *corev1.Pod) string {
	if s := serverStatus(p); s != nil {
		switch {
		case s.State.Waiting != nil:
			return s.State.Waiting.Reason
		case s.State.Terminated != nil:
			return s.State.Terminated.Reason
		}
		return ""
	}
	if c := kube.PodCondition(p, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionFalse {
		next := "make room, or change spec.resources or spec.podTemplate"
		if violatesSpread(c) {
			next = "add a node or zone, delete the pod's PVC if its volume cannot move there, or change spec.requiredSpread or spec.podTemplate"
		}
		return fmt.Sprintf("no node takes it (%s); %s", strings.TrimSuffix(c.Message, "."), next)
	}
	return ""
}

// violatesSpread reports whether the scheduler has rejected a node because of a topology spread
// constraint. Only the message of the condition PodScheduled says so.
func violatesSpread(scheduled *corev1.PodCondition) bool {
	return strings.Contains(scheduled.Message, "topology spread constraints")
}

// nodeFacts looks at the node of a pod that is not ready or is being deleted. If nodes may not
// be read (the operator may access only its namespace), the node counts as up.
func (r *Reconciler) nodeFacts(ctx context.Context, now time.Time, name string, f *plan.Pod) error {
	if name == "" || f.Ready && !f.Terminating {
		return nil
	}
	node := &corev1.Node{}
	err := r.Live.Get(ctx, client.ObjectKey{Name: name}, node)
	switch {
	case apierrors.IsNotFound(err):
		f.NodeGone = true
		return nil
	case apierrors.IsForbidden(err):
		return nil
	case err != nil:
		return err
	}
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue {
			f.NodeDown = now.Sub(c.LastTransitionTime.Time) >= nodeDownAfter
		}
	}
	return nil
}

// volumeFacts reduces a claim to what the planner judges by. The storage class is read
// only when the claim is too small, or may have to grow.
func (r *Reconciler) volumeFacts(ctx context.Context, c *corev1.PersistentVolumeClaim, wantBytes int64, mayGrow bool) (plan.Volume, error) {
	f := plan.Volume{
		CreatedAt:    c.CreationTimestamp.Time,
		RequestBytes: c.Spec.Resources.Requests.Storage().Value(),
		Terminating:  c.DeletionTimestamp != nil,
		Lost:         c.Status.Phase == corev1.ClaimLost,
		Member:       plan.MemberID(parseID(c.Annotations[annotationMember])),
		Cluster:      parseID(c.Annotations[annotationCluster]),
		PeerTLS:      c.Annotations[annotationPeerTLS] == "true",
	}
	f.CapacityBytes = c.Status.Capacity.Storage().Value()
	var err error
	switch {
	case c.Status.Phase != corev1.ClaimBound:
		// A claim cannot change before it is bound, so it counts as large enough.
		f.RequestBytes = max(f.RequestBytes, wantBytes)
		f.CapacityBytes = f.RequestBytes
		f.Unbound = c.Status.Phase == corev1.ClaimPending && c.Spec.VolumeName == ""
		if f.Unbound {
			f.ClassMissing, err = r.classMissing(ctx, c)
		}
	case f.RequestBytes < wantBytes || mayGrow:
		f.Expandable, err = r.expandable(ctx, c.Spec.StorageClassName)
	}
	return f, err
}

// classMissing explains what to do if the storage class of a claim does not exist, or if the
// claim names no class and there is no default class; empty otherwise.
func (r *Reconciler) classMissing(ctx context.Context, c *corev1.PersistentVolumeClaim) (string, error) {
	class := c.Spec.StorageClassName
	if class == nil && r.Now().Sub(c.CreationTimestamp.Time) > volumePatience {
		return "there is no volume for claim " + c.Name + ": no storage class is named and Kubernetes has no default one; name one in spec.storage.storageClassName, or make one the default", nil
	}
	return r.unknownClass(ctx, class)
}

// unknownClass explains what to do if a storage class does not exist; empty if it exists, or
// if no class is named.
func (r *Reconciler) unknownClass(ctx context.Context, class *string) (string, error) {
	if class == nil || *class == "" {
		return "", nil
	}
	err := r.Live.Get(ctx, client.ObjectKey{Name: *class}, &storagev1.StorageClass{})
	switch {
	case apierrors.IsNotFound(err):
		return fmt.Sprintf("the storage class %s does not exist; name another one in spec.storage.storageClassName, or create it", *class), nil
	case apierrors.IsForbidden(err): // an operator of one namespace
		return "", nil
	}
	return "", err
}

// expandable says whether claims of a storage class can grow. If classes may not be read,
// the answer is yes: the API server decides when the claim is patched.
func (r *Reconciler) expandable(ctx context.Context, class *string) (bool, error) {
	if class == nil || *class == "" {
		return false, nil
	}
	sc := &storagev1.StorageClass{}
	err := r.Live.Get(ctx, client.ObjectKey{Name: *class}, sc)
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

// memberFacts joins the membership list with claims and pods. The position in the list
// means nothing, and a member's name is empty until it has started.
func (o *observation) memberFacts() []plan.Member {
	leader := o.leader()
	committed := o.committed()
	out := make([]plan.Member, 0, len(o.view.Members))
	for _, m := range o.view.Members {
		f := plan.Member{ID: plan.MemberID(m.ID), Learner: m.Learner, Started: m.Name != ""}
		f.Ordinal, f.PeerTLS = o.ordinalByURL(m)
		if recorded := o.ordinalByClaim(m); recorded >= 0 {
			f.OtherURL, f.Ordinal = recorded != f.Ordinal, recorded
		}
		if s, ok := o.status(f.Ordinal); ok && s.ID == m.ID && s.ClusterID == o.view.ClusterID {
			f.Answers = true
			f.Leader = m.ID == leader
			f.Leaderless = s.Leader == 0
			f.Lag = committed - min(committed, s.AppliedIndex)
			f.DBBytes, f.UsedBytes, f.QuotaBytes, f.Compacted = s.DBSizeBytes, s.DBUsedBytes, s.QuotaBytes, s.Compacted
		}
		out = append(out, f)
	}
	return out
}

// ordinalByClaim returns the ordinal whose claim records a member; -1: there is none. Peer
// URLs can change: by hand, or when the volumes are moved to another namespace.
func (o *observation) ordinalByClaim(m member.Member) int {
	for _, ordinal := range ordinals(o.claims) {
		a := o.claims[ordinal].Annotations
		if a[annotationMember] == formatID(uint64(m.ID)) && a[annotationCluster] == formatID(o.view.ClusterID) {
			return ordinal
		}
	}
	return -1
}

// ordinalByURL finds a member's ordinal by its peer URL, and says whether that URL has TLS;
// -1 when the URL belongs to no pod of this cluster.
func (o *observation) ordinalByURL(m member.Member) (ordinal int, secure bool) {
	for _, raw := range m.PeerURLs {
		u, err := url.Parse(raw)
		if err != nil {
			continue
		}
		pod, _, _ := strings.Cut(u.Hostname(), ".")
		secure = u.Scheme == "https"
		if ordinal, ok := resources.Ordinal(o.cluster.Name, pod); ok && resources.PeerURL(o.cluster, ordinal, secure) == raw {
			return ordinal, secure
		}
	}
	return -1, secure
}

// leader is the leader according to the answering member with the highest term; 0 when
// it knows none.
func (o *observation) leader() member.ID {
	var best member.Status
	for _, s := range o.view.Status {
		if s.RaftTerm > best.RaftTerm || s.RaftTerm == best.RaftTerm && s.Leader > best.Leader {
			best = s
		}
	}
	return best.Leader
}

// committed is the highest committed index that any member reports.
func (o *observation) committed() uint64 {
	var index uint64
	for _, s := range o.view.Status {
		index = max(index, s.RaftIndex)
	}
	return index
}

func formatID(id uint64) string { return strconv.FormatUint(id, 16) }

// parseID is the inverse of formatID; 0 for anything else.
func parseID(s string) uint64 {
	id, err := strconv.ParseUint(s, 16, 64)
	if err != nil {
		return 0
	}
	return id
}
