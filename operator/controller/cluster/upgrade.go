package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// upgradeState holds the cluster's feature level and the UpgradeFinished condition, as observed by one
// reconcile. The feature level controls which features of newer server versions are enabled. Fields with the
// zero value are not written to the status.
type upgradeState struct {
	featureLevel             uint32
	upgradeFinishedCondition metav1.Condition
}

// finishUpgrade reads the cluster's feature level, and raises it if spec.update.finishUpgrade names the
// version that all members run. Members cannot be rolled back afterwards, so the level is raised only when
// the cluster fully matches its spec; this way, a rollback that was just requested takes precedence.
func (r *Reconciler) finishUpgrade(ctx context.Context, o *observedCluster, d plan.Decision) upgradeState {
	if versions := slices.Compact(o.sortedMemberVersions()); len(versions) > 1 {
		return upgradeState{
			upgradeFinishedCondition: kube.FalseCondition(v1alpha1.ReasonMixedVersions,
				"the members run different versions: "+strings.Join(versions, ", ")),
		}
	}
	if d.Step.Action != plan.NoAction || o.allMembersReadyCondition().Status != metav1.ConditionTrue {
		return upgradeState{}
	}
	steady := d.Reason == plan.ReasonFullyReconciled && o.upToDateCondition().Status == metav1.ConditionTrue
	levels, err := o.memberClient.FeatureLevels(ctx, o.voterEndpoints())
	canRaiseLevel := err == nil && levels.ClusterLevel < levels.MaxSupportedLevel
	switch {
	case !steady && !canRaiseLevel:
		// Leave the UpgradeFinished condition unchanged while the cluster is changing, because members may be
		// about to run another version.
		return upgradeState{featureLevel: levels.ClusterLevel}
	case err != nil:
		return upgradeState{upgradeFinishedCondition: kube.UnknownCondition(v1alpha1.ReasonFeatureLevelUnknown, err.Error())}
	case levels.ClusterLevel >= levels.MaxSupportedLevel:
		return upgradeFinishedState(levels.ClusterLevel)
	}
	version := o.newestMemberVersion()
	switch {
	case !specApprovesUpgrade(o.cluster.Spec.Update, version):
		return unfinishedUpgradeState(levels, "to finish the upgrade, set spec.update.finishUpgrade to "+version)
	case !steady || d.HasProblemBesidesServerConfig():
		return unfinishedUpgradeState(levels, "the upgrade is approved, and will be finished once the cluster is up to date and not "+
			"paused, reconciling or stalled")
	}
	level, err := o.memberClient.FinishUpgrade(ctx, o.voterEndpoints())
	// Report Unknown, because the RPC may have taken effect despite the error; the next reconcile reads the
	// feature level again.
	if err != nil {
		return upgradeState{levels.ClusterLevel, kube.UnknownCondition(v1alpha1.ReasonActionFailed, err.Error())}
	}
	ctrl.LoggerFrom(ctx).Info("upgrade finished", "version", version, "featureLevel", level)
	r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeNormal, v1alpha1.ConditionUpgradeFinished, "FinishUpgrade",
		"finished the upgrade to %s at feature level %d; members can no longer be rolled back", version, level)
	return upgradeFinishedState(level)
}

func specApprovesUpgrade(u *v1alpha1.UpdateSpec, version string) bool {
	return u != nil && u.FinishUpgrade != "" && strings.TrimPrefix(u.FinishUpgrade, "v") == strings.TrimPrefix(version, "v")
}

func unfinishedUpgradeState(l member.FeatureLevels, advice string) upgradeState {
	return upgradeState{l.ClusterLevel, kube.FalseCondition(v1alpha1.ReasonRollbackPossible,
		fmt.Sprintf("the cluster uses feature level %d of %d, and can still be rolled back; %s", l.ClusterLevel,
			l.MaxSupportedLevel, advice))}
}

func upgradeFinishedState(level uint32) upgradeState {
	return upgradeState{
		level,
		kube.TrueCondition(v1alpha1.ReasonUpgradeFinished,
			fmt.Sprintf("the cluster uses feature level %d, the newest that its members support", level)),
	}
}

// setUpgradeStatus adds the feature level and the condition UpgradeFinished to a status.
func (o *observedCluster) setUpgradeStatus(s *v1alpha1.MetaStoreClusterStatus) {
	s.FeatureLevel = o.cluster.Status.FeatureLevel
	if o.upgrade.featureLevel != 0 {
		s.FeatureLevel = int32(o.upgrade.featureLevel)
	}
	if o.upgrade.upgradeFinishedCondition.Status != "" {
		kube.SetCondition(&s.Conditions, o.cluster, o.now, v1alpha1.ConditionUpgradeFinished, o.upgrade.upgradeFinishedCondition)
	}
}
