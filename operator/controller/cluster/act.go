package cluster

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// executeAndRecordStep executes the decision's step and records the outcome in the log, the metrics and an
// event.
func (r *Reconciler) act(ctx context.Context, o *observation, d plan.Decision) error {
	if d.Step.Action == plan.Nothing {
		return nil
	}
	err := r.executeStep(ctx, o, d.Step)
	o.countStep(d, err)
	if err != nil {
		if !isTransient(err) {
			r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, "ActionFailed", string(d.Step.Action), "%s: %v", d.Message, err)
		}
		return fmt.Errorf("%s: %w", d.Step, err)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "step", d.Step.String(), "operation", d.Operation, "reason", d.Reason, "message", d.Message)
	if deservesEvent(d) {
		r.Events.Eventf(o.cluster, nil, corev1.EventTypeNormal, d.Reason, string(d.Step.Action), "%s", d.Message)
	}
	return nil
}

func (r *Reconciler) executeStep(ctx context.Context, o *observation, s plan.Step) error {
	switch s.Action {
	case plan.ApplyObject:
		return r.applyAndTrack(ctx, o, s.Object, o.toApply[s.Object], "")
	case plan.WriteSettings:
		return r.applyAndTrack(ctx, o, configMapKey(o), r.desiredConfigMap(o), "")
	case plan.ApplySet:
		return r.applyStatefulSet(ctx, o, s.Replicas)
	case plan.DropSet:
		return kube.DeleteObserved(ctx, r.Client, o.statefulSet, client.PropagationPolicy(metav1.DeletePropagationOrphan))
	case plan.DeletePod, plan.ForceDeletePod:
		return r.deletePod(ctx, o, s)
	case plan.KeepPod, plan.ReleasePod:
		return r.setPodFinalizer(ctx, o.pods[s.Ordinal], s.Action == plan.KeepPod)
	case plan.MarkStopped, plan.MarkServing:
		return r.acknowledgeRestorePhase(ctx, o, s)
	case plan.HoldDeletion, plan.ReleaseDeletion:
		return r.setClusterFinalizer(ctx, o, s.Action == plan.HoldDeletion)
	case plan.MakeBackup:
		return r.createBackup(ctx, o, s.Object)
	case plan.DropConfirmation:
		return r.dropApproval(ctx, o)
	case plan.GrowVolume, plan.RecordMember, plan.DeleteVolume, plan.MarkSurvivor, plan.EndRecovery, plan.OwnVolume, plan.DisownVolume, plan.KeepVolume,
		plan.HoldVolume, plan.ReleaseVolume, plan.GiveUpGrowth:
		return r.executePVCStep(ctx, o, s)
	}
	return r.executeMemberStep(ctx, o, s)
}

func (r *Reconciler) deletePod(ctx context.Context, o *observation, s plan.Step) error {
	pod, ok := o.pods[s.Ordinal]
	switch {
	case !ok:
		return kube.ErrStale
	case s.Action == plan.ForceDeletePod:
		return kube.DeleteObserved(ctx, r.Client, pod, client.GracePeriodSeconds(0))
	}
	return kube.DeleteObserved(ctx, r.Client, pod)
}

// applyStatefulSet applies the StatefulSet only if it is unchanged since it was observed, so that a replica
// count derived from a stale version cannot overwrite a newer one.
func (r *Reconciler) applyStatefulSet(ctx context.Context, o *observation, replicas int) error {
	switch {
	case o.statefulSet == nil:
		return kube.Apply(ctx, r.Client, r.Live, r.desiredStatefulSet(o, replicas), "")
	case !o.state.StatefulSet.Differs: // leave the template unchanged, even if the spec is invalid
		return kube.PatchObserved(ctx, r.Client, o.statefulSet, map[string]any{
			"metadata": map[string]any{"resourceVersion": o.statefulSet.ResourceVersion}, "spec": map[string]any{"replicas": replicas},
		})
	}
	return r.applyAndTrack(ctx, o, statefulSetKey(o), r.desiredStatefulSet(o, replicas), o.statefulSet.ResourceVersion)
}

// applyAndTrackReverts applies an out-of-date object and records the apply, to detect someone else repeatedly
// reverting the change.
func (r *Reconciler) applyAndTrack(ctx context.Context, o *observation, name string, desired client.Object, version string) error {
	if err := kube.Apply(ctx, r.Client, r.Live, desired, version); err != nil {
		return err
	}
	r.contests.RecordApply(client.ObjectKeyFromObject(o.cluster), name, desired, o.now)
	return nil
}

func (r *Reconciler) executeMemberStep(ctx context.Context, o *observation, s plan.Step) error {
	id := member.ID(s.Member)
	switch s.Action {
	case plan.AddLearner:
		_, err := o.access.AddLearner(ctx, o.voterEndpoints(), resources.PeerURL(o.cluster, s.Ordinal, s.PeerTLS))
		return err
	case plan.UpdatePeerURL:
		return o.access.UpdatePeerURL(ctx, o.voterEndpoints(), id, resources.PeerURL(o.cluster, s.Ordinal, s.PeerTLS))
	case plan.EnableAuth:
		return o.access.EnableAuth(ctx, o.voterEndpoints(), o.auth.desired)
	case plan.ChangePassword:
		return o.access.ChangePassword(ctx, o.voterEndpoints(), o.auth.desired)
	case plan.DisableAuth:
		return o.access.DisableAuth(ctx, o.voterEndpoints())
	case plan.Promote:
		return o.access.Promote(ctx, o.voterEndpoints(), id)
	case plan.Remove:
		return r.removeMember(ctx, o, s)
	case plan.Compact:
		return o.access.Compact(ctx, o.voterEndpoints(), o.view.Revision())
	case plan.Defragment:
		return o.access.Defragment(ctx, o.clientURL(s.Ordinal))
	case plan.Disarm:
		return o.access.Disarm(ctx, o.voterEndpoints(), member.Alarm{Type: string(s.Alarm.Type), Member: member.ID(s.Alarm.Member)})
	case plan.MoveLeader:
		for _, m := range o.state.Members {
			if m.Leader {
				return o.access.MoveLeader(ctx, o.clientURL(m.Ordinal), id)
			}
		}
		return kube.ErrStale
	}
	return fmt.Errorf("unknown action %q", s.Action)
}

func (r *Reconciler) removeMember(ctx context.Context, o *observation, s plan.Step) error {
	err := o.access.Remove(ctx, o.voterEndpoints(), member.ID(s.Member))
	if errors.Is(err, member.ErrNotFound) {
		return nil
	}
	return err
}

// voterEndpoints returns the client URLs of the responding voters, which can serve membership changes.
func (o *observation) voterEndpoints() []string {
	var out []string
	for _, m := range o.state.Members {
		if m.Responsive && !m.Learner {
			out = append(out, o.clientURL(m.Ordinal))
		}
	}
	return out
}
