package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// stepResult is the outcome of planAndExecute.
type stepResult struct {
	// observed is the observation on which decision is based.
	observed *observedCluster
	decision plan.Decision
	// stepErr is the error of the decision's step, or nil.
	stepErr error
}

// planAndExecute executes the planner's next step. If the API server refuses the step, it plans again without it.
func (r *Reconciler) planAndExecute(ctx context.Context, o *observedCluster) (stepResult, error) {
	var refusals []plan.Refusal
	isUncached := false
	for {
		o.plannerState.Refusals = refusals
		d := plan.Next(o.plannerState)
		// The caches may be stale, so confirm a destructive step by planning again with reads from the API server.
		if d.Step.IsDestructive() && !isUncached {
			cluster := &v1alpha1.MetaStoreCluster{}
			err := r.APIReader.Get(ctx, client.ObjectKeyFromObject(o.cluster), cluster)
			if err != nil {
				return stepResult{}, err
			}
			if o, err = r.observe(ctx, r.APIReader, cluster); err != nil {
				return stepResult{}, fmt.Errorf("observe: %w", err)
			}
			isUncached = true
			continue
		}
		err := r.executeAndRecordStep(ctx, o, d)
		cause := kube.RefusalMessage(err)
		if cause == "" || len(refusals) == plan.MaxRefusals {
			return stepResult{observed: o, decision: d, stepErr: err}, nil
		}
		refusals = append(refusals, plan.Refusal{Decision: d, Cause: cause})
	}
}

// executeAndRecordStep executes the step that the planner chose for the cluster, and records the outcome in
// the log, the metrics and a Kubernetes event.
func (r *Reconciler) executeAndRecordStep(ctx context.Context, o *observedCluster, d plan.Decision) error {
	if d.Step.Action == plan.NoAction {
		return nil
	}
	err := r.executeStep(ctx, o, d.Step)
	o.recordStepMetrics(d, err)
	if err != nil {
		// Every reconcile tries a refused step again, so the Stalled condition reports it instead of an event.
		if !isTransientError(err) && kube.RefusalMessage(err) == "" {
			r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, v1alpha1.ReasonActionFailed,
				string(d.Step.Action), "%s: %v", d.Message, err)
		}
		return fmt.Errorf("%s: %w", d.Step, err)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "step", d.Step.String(), "operation", d.Operation, "reason", d.Reason, "message", d.Message)
	if shouldEmitEvent(d) {
		r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeNormal, d.Reason, string(d.Step.Action), "%s", d.Message)
	}
	return nil
}

func (r *Reconciler) executeStep(ctx context.Context, o *observedCluster, s plan.Step) error {
	switch s.Action {
	case plan.ApplyObject:
		return r.serverSideApplyObject(ctx, o, s.ObjectName, o.objectsToApplyByName[s.ObjectName], "")
	case plan.ApplyMemberConfigMap:
		return r.serverSideApplyObject(ctx, o, configMapKey(o), r.desiredConfigMap(o), "")
	case plan.ApplyStatefulSet:
		return r.applyStatefulSet(ctx, o, s)
	case plan.DeleteStatefulSetKeepPods:
		return r.deleteStatefulSetKeepPods(ctx, o)
	case plan.DeletePod, plan.ForceDeletePod:
		return r.deletePod(ctx, o, s)
	case plan.AddPodFinalizer, plan.RemovePodFinalizer:
		return r.setPodFinalizer(ctx, o.podsByOrdinal[s.PodOrdinal], s.Action == plan.AddPodFinalizer)
	case plan.MarkRestoreStopped, plan.MarkRestoreServing:
		return r.acknowledgeRestorePhase(ctx, o, s)
	case plan.AddClusterFinalizer, plan.RemoveClusterFinalizer:
		return r.setClusterFinalizer(ctx, o, s.Action == plan.AddClusterFinalizer)
	case plan.CreateBackup:
		return r.createBackup(ctx, o, s.ObjectName)
	case plan.RemoveRecoveryApproval:
		return r.removeQuorumRecoveryApproval(ctx, o)
	case plan.ExpandPVC, plan.CancelPVCExpansion,
		plan.RecordMemberIDOnPVC, plan.DeletePVC, plan.StartQuorumRecovery, plan.EndQuorumRecovery,
		plan.AddPVCOwnerRef, plan.RemovePVCOwnerRef, plan.ProtectPVCFromPruning, plan.UpdatePVCMetadata,
		plan.AddPVCFinalizer, plan.RemovePVCFinalizer, plan.MarkVolumeExpansionFailed:
		return r.executePVCStep(ctx, o, s)
	}
	return r.executeMemberStep(ctx, o, s)
}

func (r *Reconciler) deletePod(ctx context.Context, o *observedCluster, s plan.Step) error {
	pod, ok := o.podsByOrdinal[s.PodOrdinal]
	switch {
	case !ok:
		return kube.ErrStaleObservation
	case s.Action == plan.ForceDeletePod:
		return kube.DeleteIfUIDMatches(ctx, r.Client, pod, client.GracePeriodSeconds(0))
	}
	return kube.DeleteIfUIDMatches(ctx, r.Client, pod)
}

// deleteStatefulSetKeepPods deletes the StatefulSet only if admission would let it return, because no lost pod is
// replaced meanwhile. That takes an update, with which the garbage collector removes its finalizer, and a create.
func (r *Reconciler) deleteStatefulSetKeepPods(ctx context.Context, o *observedCluster) error {
	dryRun := client.NewDryRunClient(r.Client)
	if err := kube.PatchIfUIDMatches(ctx, dryRun, o.statefulSet, map[string]any{}); err != nil {
		return err
	}
	// A create passes admission before it fails on the name. The deletion frees what a ResourceQuota counts.
	err := dryRun.Create(ctx, r.desiredStatefulSet(o, int(statefulSetReplicas(o.statefulSet))))
	exceedsQuota := strings.Contains(kube.RefusalMessage(err), "exceeded quota")
	if client.IgnoreAlreadyExists(err) != nil && !exceedsQuota {
		return err
	}
	return kube.DeleteIfUIDMatches(ctx, r.Client, o.statefulSet, client.PropagationPolicy(metav1.DeletePropagationOrphan))
}

// applyStatefulSet applies the StatefulSet only if it is unchanged since it was observed, so that a replica
// count derived from a stale version cannot overwrite a newer one.
func (r *Reconciler) applyStatefulSet(ctx context.Context, o *observedCluster, s plan.Step) error {
	replicas := s.Replicas
	switch {
	case o.statefulSet == nil:
		return kube.ServerSideApply(ctx, r.Client, r.APIReader, r.desiredStatefulSet(o, replicas), "")
	// Patch only the replica count, so that scaling leaves the pod template unchanged even if the cluster's
	// spec is invalid.
	case s.KeepPodTemplate || !o.plannerState.StatefulSet.DiffersFromSpec:
		return kube.PatchIfUIDMatches(ctx, r.Client, o.statefulSet, map[string]any{
			"metadata": map[string]any{"resourceVersion": o.statefulSet.ResourceVersion}, "spec": map[string]any{"replicas": replicas},
		})
	}
	return r.serverSideApplyObject(ctx, o, statefulSetKey(o), r.desiredStatefulSet(o, replicas), o.statefulSet.ResourceVersion)
}

// serverSideApplyObject writes an object with server-side apply, and counts the write. If another client keeps
// undoing the change, the operator uses that count to back off.
func (r *Reconciler) serverSideApplyObject(
	ctx context.Context, o *observedCluster, name string, desired client.Object, version string,
) error {
	if err := kube.ServerSideApply(ctx, r.Client, r.APIReader, desired, version); err != nil {
		return err
	}
	r.applyBackoff.RecordApply(client.ObjectKeyFromObject(o.cluster), name, desired, o.now)
	return nil
}

func (r *Reconciler) executeMemberStep(ctx context.Context, o *observedCluster, s plan.Step) error {
	id := member.ID(s.MemberID)
	switch s.Action {
	case plan.AddLearner:
		_, err := o.memberClient.AddLearner(ctx, o.voterEndpoints(), resources.PeerURL(o.cluster, s.PodOrdinal, s.UsePeerTLS))
		return err
	case plan.UpdatePeerURL:
		return o.memberClient.UpdatePeerURL(ctx, o.voterEndpoints(), id, resources.PeerURL(o.cluster, s.PodOrdinal, s.UsePeerTLS))
	case plan.EnableAuth:
		return o.memberClient.EnableAuth(ctx, o.voterEndpoints(), o.auth.desiredPassword)
	case plan.ChangeRootPassword:
		return o.memberClient.ChangePassword(ctx, o.voterEndpoints(), o.auth.desiredPassword)
	case plan.DisableAuth:
		return o.memberClient.DisableAuth(ctx, o.voterEndpoints())
	case plan.PromoteLearner:
		return o.memberClient.PromoteLearner(ctx, o.voterEndpoints(), id)
	case plan.RemoveMember:
		return r.removeMember(ctx, o, s)
	case plan.CompactHistory:
		if s.KeyspaceID != 0 {
			return o.memberClient.CompactKeyspace(ctx, o.voterEndpoints(), s.KeyspaceID)
		}
		return o.memberClient.Compact(ctx, o.voterEndpoints(), o.memberResponses.HighestRevision())
	case plan.DefragmentMember:
		return o.memberClient.Defragment(ctx, o.clientURL(s.PodOrdinal))
	case plan.DisarmAlarm:
		return o.memberClient.DisarmAlarm(ctx, o.voterEndpoints(),
			member.Alarm{Type: string(s.Alarm.Type), MemberID: member.ID(s.Alarm.MemberID)})
	case plan.MoveLeader:
		for _, m := range o.plannerState.Members {
			if m.IsLeader {
				return o.memberClient.MoveLeader(ctx, o.clientURL(m.Ordinal), id)
			}
		}
		return kube.ErrStaleObservation
	}
	return fmt.Errorf("unknown action %q", s.Action)
}

func (r *Reconciler) removeMember(ctx context.Context, o *observedCluster, s plan.Step) error {
	err := o.memberClient.RemoveMember(ctx, o.voterEndpoints(), member.ID(s.MemberID))
	if errors.Is(err, member.ErrMemberNotFound) {
		return nil
	}
	return err
}

// voterEndpoints returns the client URLs of the responding voters, which can serve membership changes.
func (o *observedCluster) voterEndpoints() []string {
	var out []string
	for _, m := range o.plannerState.Members {
		if m.Responsive && !m.IsLearner {
			out = append(out, o.clientURL(m.Ordinal))
		}
	}
	return out
}
