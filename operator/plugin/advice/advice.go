package advice

import (
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// Finding is a problem with the cluster and the recommended remedy.
type Finding struct {
	// Remedy may mention kubectl commands in backticks. The plugin adds the cluster's namespace and context to them.
	Cause, Remedy string
	// KubectlArgs holds the kubectl arguments that apply the remedy, to be run in Namespace. It is nil if there
	// is no such command.
	KubectlArgs []string
	Namespace   string
	// needsMoreMemoryOrDisk is set if a member needs more memory or a larger volume.
	needsMoreMemoryOrDisk bool
}

// Diagnose returns the cluster's problems with their remedies, the most urgent first. It returns none if no
// action is needed.
func Diagnose(f *ObservedCluster) []Finding {
	all := slices.Concat(f.diagnoseOperator(), f.diagnoseReconcileProgress(), f.diagnosePods(), f.diagnoseConditions(),
		f.diagnoseQuotaPressure(), f.diagnoseKeyspaces(), f.diagnoseBackups())
	var out []Finding
	for _, finding := range all {
		if finding.Namespace == "" {
			finding.Namespace = f.Cluster.Namespace
		}
		if !slices.ContainsFunc(out, func(o Finding) bool { return o.Cause == finding.Cause }) {
			out = append(out, finding)
		}
	}
	return out
}

// pluginCommandArgs returns the kubectl arguments that run a plugin subcommand on the cluster.
func (f *ObservedCluster) pluginCommandArgs(command string, args ...string) []string {
	return append([]string{"metastore", command, f.Cluster.Name}, args...)
}

// mention returns a plugin subcommand for the cluster, for use in a Remedy.
func (f *ObservedCluster) mention(command string) string {
	return fmt.Sprintf("`kubectl metastore %s %s`", command, f.Cluster.Name)
}

func (f *ObservedCluster) findingSuggestingSpecEdit(cause string) Finding {
	return Finding{
		Cause: cause, Remedy: "Edit the cluster's spec to fix the cause.",
		KubectlArgs: []string{"edit", "metastorecluster", f.Cluster.Name},
	}
}

func (f *ObservedCluster) diagnoseOperator() []Finding {
	const consequence = ", so failures are not repaired and this status may be stale"
	switch {
	case f.IsOperatorDown() && len(f.OperatorDeployments) > 0:
		d := f.OperatorDeployments[0]
		out := Finding{
			Cause: "no pod of operator " + d.Name + " is ready" + consequence, Remedy: "Find out why the operator is not running.",
			KubectlArgs: []string{"describe", "pods", "--selector=" + metav1.FormatLabelSelector(d.Spec.Selector)}, Namespace: d.Namespace,
		}
		if d.Spec.Replicas != nil && *d.Spec.Replicas == 0 {
			out.Remedy = "Scale the operator back up."
			out.KubectlArgs = []string{"scale", "deployment", d.Name, "--replicas=1"}
		}
		return []Finding{out}
	case f.IsOperatorDown():
		return []Finding{{Cause: "no operator is watching this namespace" + consequence, Remedy: "Install the operator."}}
	case f.Cluster.Status.ObservedGeneration != f.Cluster.Generation &&
		f.Condition(v1alpha1.ConditionReady).ObservedGeneration != f.Cluster.Generation:
		return []Finding{{
			Cause:       "the operator has not observed the latest spec yet",
			Remedy:      "Wait a few seconds. If this persists, check the operator's log.",
			KubectlArgs: f.pluginCommandArgs("logs", "--operator"),
		}}
	}
	return nil
}

// diagnoseReconcileProgress explains why the cluster does not match its spec.
func (f *ObservedCluster) diagnoseReconcileProgress() []Finding {
	ready := f.Condition(v1alpha1.ConditionReady)
	stalled := f.Condition(v1alpha1.ConditionStalled)
	restore := f.RunningRestore()
	switch {
	case f.Cluster.Spec.Paused:
		return []Finding{
			{
				Cause:  "the cluster is paused, so the operator makes no changes or repairs",
				Remedy: "Resume reconciliation.", KubectlArgs: f.pluginCommandArgs("resume"),
			},
		}
	case restore != nil && f.Cluster.Spec.Hibernated:
		return []Finding{{
			Cause:       "the cluster is hibernated, and restore " + restore.Name + " will start when it is resumed",
			Remedy:      "If you do not want that restore, delete it first.",
			KubectlArgs: []string{"describe", "metastorerestore", restore.Name},
		}}
	case restore != nil:
		return []Finding{diagnoseRunningRestore(restore)}
	case f.Cluster.Spec.Hibernated:
		return []Finding{
			{
				Cause: "the cluster is hibernated, so no member is running", Remedy: "Resume the cluster.",
				KubectlArgs: f.pluginCommandArgs("resume"),
			},
		}
	case stalled.Status == metav1.ConditionTrue:
		return []Finding{f.diagnoseStalledCluster(stalled)}
	case ready.Status == "" || ready.Status == metav1.ConditionTrue:
		return nil
	case ready.Reason == v1alpha1.ReasonQuorumLost && f.currentOperation().Type != v1alpha1.OperationRecover:
		return []Finding{f.diagnoseQuorumLoss(ready.Message)}
	case ready.Reason == v1alpha1.ReasonVolumeFull:
		return []Finding{f.diagnoseFullVolume(ready.Message, f.currentOperation().Member)}
	case f.currentOperation().Type != v1alpha1.OperationReplace &&
		f.currentOperation().Type != v1alpha1.OperationRecover && len(f.diagnosePods()) > 0:
		// Do not tell the user to wait while pods are failing, because those pods are reported separately
		// with a fix.
		return nil
	case f.updateRequiresManualPodDeletion():
		return []Finding{{
			Cause: ready.Message + ", and spec.update.strategy is OnDelete", Remedy: "Delete the outdated pods one at a time, waiting " +
				"for each replacement to become ready.",
			KubectlArgs: []string{"get", "pods", "--selector=" + f.Cluster.Status.Selector, "--label-columns=controller-revision-hash"},
		}}
	case !f.isConditionTrue(v1alpha1.ConditionReconciling):
		return []Finding{f.findingSuggestingDescribe(ready.Message)}
	}
	return []Finding{{Cause: ready.Message, Remedy: "Wait. The operator is reconciling the cluster."}}
}

// updateRequiresManualPodDeletion reports whether the latest spec takes effect only after the user deletes the pods.
func (f *ObservedCluster) updateRequiresManualPodDeletion() bool {
	u := f.Cluster.Spec.Update
	return u != nil && u.Strategy == v1alpha1.UpdateOnDelete && !f.isConditionTrue(v1alpha1.ConditionUpToDate) &&
		!f.isConditionTrue(v1alpha1.ConditionReconciling)
}

func (f *ObservedCluster) currentOperation() v1alpha1.OperationStatus {
	if o := f.Cluster.Status.Operation; o != nil {
		return *o
	}
	return v1alpha1.OperationStatus{}
}

func diagnoseRunningRestore(r *v1alpha1.MetaStoreRestore) Finding {
	if c := FindCondition(r.Status.Conditions, v1alpha1.ConditionStalled); c.Status == metav1.ConditionTrue {
		return Finding{
			Cause:       fmt.Sprintf("restore %s is stalled: %s", r.Name, c.Message),
			Remedy:      "Fix the cause, or delete the restore to cancel it.",
			KubectlArgs: []string{"describe", "metastorerestore", r.Name},
		}
	}
	return Finding{
		Cause: fmt.Sprintf("restore %s is in progress: %s", r.Name,
			FindCondition(r.Status.Conditions, v1alpha1.ConditionReady).Message), Remedy: "Wait for the restore to finish.",
	}
}

// diagnoseStalledCluster returns the remedy for a problem that the operator cannot fix by itself.
func (f *ObservedCluster) diagnoseStalledCluster(c metav1.Condition) Finding {
	switch c.Reason {
	case v1alpha1.ReasonQuorumLost:
		return f.diagnoseQuorumLoss(c.Message)
	case v1alpha1.ReasonDataDirEmpty, v1alpha1.ReasonDataDirMismatch, v1alpha1.ReasonDataCorrupt,
		v1alpha1.ReasonVolumeLost, v1alpha1.ReasonNodeLost:
		return f.diagnoseDataLoss(c)
	case v1alpha1.ReasonNoSpace:
		return f.diagnoseExceededQuota(c.Message)
	case v1alpha1.ReasonIndexMemoryFull:
		return f.diagnoseFullIndex(c.Message)
	case v1alpha1.ReasonVolumeFull:
		return f.diagnoseFullVolume(c.Message, f.currentOperation().Member)
	case v1alpha1.ReasonUnmanagedMember:
		return f.diagnoseMemberWithoutPod(c.Message)
	case v1alpha1.ReasonMemberStarting, v1alpha1.ReasonMemberUnhealthy:
		if pods := f.diagnosePods(); len(pods) > 0 {
			return pods[0]
		}
		return Finding{Cause: c.Message, Remedy: "Check the members' logs.", KubectlArgs: f.pluginCommandArgs("logs")}
	case v1alpha1.ReasonConfigInvalid, v1alpha1.ReasonDataFormatTooNew, v1alpha1.ReasonStorageClassMissing:
		return f.findingSuggestingSpecEdit(c.Message)
	}
	return f.findingSuggestingDescribe(c.Message)
}

func (f *ObservedCluster) findingSuggestingDescribe(cause string) Finding {
	return Finding{
		Cause: cause, Remedy: "Fix the cause. The cluster's events may have more details.",
		KubectlArgs: []string{"describe", "metastorecluster", f.Cluster.Name},
	}
}

// diagnoseConditions reports the problems in conditions such as ConfigValid and TLSReady, which can occur even
// while the cluster is Ready.
func (f *ObservedCluster) diagnoseConditions() (all []Finding) {
	for _, conditionType := range []string{
		v1alpha1.ConditionConfigValid, v1alpha1.ConditionTLSReady, v1alpha1.ConditionAuthReady,
		v1alpha1.ConditionKeyspacesReady, v1alpha1.ConditionNetworkPolicyReady,
	} {
		c := f.Condition(conditionType)
		warns := c.Reason == v1alpha1.ReasonCertificateExpiring
		failing := c.Status == metav1.ConditionFalse && !f.isConditionTrue(v1alpha1.ConditionReconciling) &&
			!f.Cluster.Spec.Hibernated
		if warns || failing {
			all = append(all, f.findingSuggestingDescribe(c.Message))
		}
	}
	return all
}
