package advice

import (
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// Finding is one thing that is wrong, and the step that helps.
type Finding struct {
	Cause, Step string
	// Command has the arguments of kubectl that take the step; nil if no command does. It runs in Namespace.
	Command   []string
	Namespace string
	// lacksRoom says that a member needs more memory or a larger volume.
	lacksRoom bool
}

// For returns all findings, the most urgent first. There are none if nothing has to be done.
func For(f *Facts) []Finding {
	all := slices.Concat(f.operator(), f.state(), f.pods(), f.conditions(), f.keyspaces(), f.backups())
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

// plugin returns a command of the plugin for the cluster.
func (f *Facts) plugin(command string, args ...string) []string {
	return append([]string{"metastore", command, f.Cluster.Name}, args...)
}

func (f *Facts) edit(cause string) Finding {
	return Finding{Cause: cause, Step: "Correct what the cause names. This opens the cluster's spec.", Command: []string{"edit", "metastorecluster", f.Cluster.Name}}
}

func (f *Facts) operator() []Finding {
	const consequence = ", so nothing is repaired, and this status may be old"
	switch {
	case f.LacksOperator() && len(f.Operators) > 0:
		d := f.Operators[0]
		out := Finding{
			Cause: "no pod of the operator " + d.Name + " is ready" + consequence, Step: "Find out why it does not run.",
			Command: []string{"describe", "pods", "--selector=" + metav1.FormatLabelSelector(d.Spec.Selector)}, Namespace: d.Namespace,
		}
		if d.Spec.Replicas != nil && *d.Spec.Replicas == 0 {
			out.Step, out.Command = "Start it again.", []string{"scale", "deployment", d.Name, "--replicas=1"}
		}
		return []Finding{out}
	case f.LacksOperator():
		return []Finding{{Cause: "no operator looks after this namespace" + consequence, Step: "Install the operator."}}
	case f.Cluster.Status.ObservedGeneration != f.Cluster.Generation && f.Condition(v1alpha1.ConditionReady).ObservedGeneration != f.Cluster.Generation:
		return []Finding{{
			Cause: "the operator has not seen the newest spec yet", Step: "Wait some seconds. If this stays, read the operator's log.",
			Command: f.plugin("logs", "--operator"),
		}}
	}
	return nil
}

// state says why the cluster is not as its spec asks.
func (f *Facts) state() []Finding {
	ready, stalled := f.Condition(v1alpha1.ConditionReady), f.Condition(v1alpha1.ConditionStalled)
	restore := f.RunningRestore()
	switch {
	case f.Cluster.Spec.Paused:
		return []Finding{{Cause: "the cluster is paused, so the operator changes and repairs nothing", Step: "Let the operator go on.", Command: f.plugin("resume")}}
	case restore != nil && f.Cluster.Spec.Hibernated:
		return []Finding{{
			Cause: "the cluster is hibernated, and the restore " + restore.Name + " begins when it wakes", Step: "If you do not want that restore, delete it first.",
			Command: []string{"describe", "metastorerestore", restore.Name},
		}}
	case restore != nil:
		return []Finding{restoring(restore)}
	case f.Cluster.Spec.Hibernated:
		return []Finding{{Cause: "the cluster is hibernated, so no member runs", Step: "Wake it.", Command: f.plugin("resume")}}
	case stalled.Status == metav1.ConditionTrue:
		return []Finding{f.stalled(stalled)}
	case ready.Status == "" || ready.Status == metav1.ConditionTrue:
		return nil
	case ready.Reason == plan.ReasonQuorumLost && f.operation().Type != v1alpha1.OperationRecover:
		return []Finding{f.quorumLost(ready.Message)}
	case ready.Reason == plan.ReasonVolumeFull:
		return []Finding{f.volumeFull(ready.Message, f.operation().Member)}
	case f.operation().Type != v1alpha1.OperationReplace && f.operation().Type != v1alpha1.OperationRecover && len(f.pods()) > 0:
		return nil // waiting does not help these pods
	case f.awaitsDeletion():
		return []Finding{{
			Cause: ready.Message + ", and spec.update.strategy is OnDelete", Step: "Delete the outdated pods one after the other, each once the last one is ready again.",
			Command: []string{"get", "pods", "--selector=" + f.Cluster.Status.Selector, "--label-columns=controller-revision-hash"},
		}}
	case !f.holds(v1alpha1.ConditionReconciling):
		return []Finding{f.describe(ready.Message)}
	}
	return []Finding{{Cause: ready.Message, Step: "Wait. The operator is at work."}}
}

// awaitsDeletion tells whether only a person restarts the members for the newest spec.
func (f *Facts) awaitsDeletion() bool {
	u := f.Cluster.Spec.Update
	return u != nil && u.Strategy == v1alpha1.UpdateOnDelete && !f.holds(v1alpha1.ConditionUpToDate) && !f.holds(v1alpha1.ConditionReconciling)
}

func (f *Facts) operation() v1alpha1.OperationStatus {
	if o := f.Cluster.Status.Operation; o != nil {
		return *o
	}
	return v1alpha1.OperationStatus{}
}

func restoring(r *v1alpha1.MetaStoreRestore) Finding {
	if c := Condition(r.Status.Conditions, v1alpha1.ConditionStalled); c.Status == metav1.ConditionTrue {
		return Finding{
			Cause: fmt.Sprintf("the restore %s waits: %s", r.Name, c.Message), Step: "Bring what it waits for. To give it up, delete it.",
			Command: []string{"describe", "metastorerestore", r.Name},
		}
	}
	return Finding{Cause: fmt.Sprintf("the restore %s runs: %s", r.Name, Condition(r.Status.Conditions, v1alpha1.ConditionReady).Message), Step: "Wait until it has ended."}
}

// stalled returns the cure for what the operator cannot mend alone.
func (f *Facts) stalled(c metav1.Condition) Finding {
	switch c.Reason {
	case plan.ReasonQuorumLost:
		return f.quorumLost(c.Message)
	case plan.ReasonDataGone, plan.ReasonDataForeign, plan.ReasonDataCorrupt, plan.ReasonVolumeLost, plan.ReasonNodeLost:
		return f.dataLost(c)
	case plan.ReasonNoSpace:
		return f.quotaReached(c.Message)
	case plan.ReasonVolumeFull:
		return f.volumeFull(c.Message, f.operation().Member)
	case plan.ReasonForeignMember:
		return f.foreignMember(c.Message)
	case plan.ReasonMemberStarting, plan.ReasonMemberUnhealthy:
		if pods := f.pods(); len(pods) > 0 {
			return pods[0]
		}
		return Finding{Cause: c.Message, Step: "Read the logs of the members.", Command: f.plugin("logs")}
	case plan.ReasonConfigInvalid, plan.ReasonFormatTooNew, plan.ReasonClassMissing:
		return f.edit(c.Message)
	}
	return f.describe(c.Message)
}

func (f *Facts) describe(cause string) Finding {
	return Finding{Cause: cause, Step: "Mend what the cause names. The cluster's events may tell more.", Command: []string{"describe", "metastorecluster", f.Cluster.Name}}
}

// conditions has what is wrong even if the cluster is Ready.
func (f *Facts) conditions() (all []Finding) {
	for _, conditionType := range []string{
		v1alpha1.ConditionConfigValid, v1alpha1.ConditionTLSReady, v1alpha1.ConditionAuthReady,
		v1alpha1.ConditionKeyspacesReady, v1alpha1.ConditionNetworkPolicyReady,
	} {
		c := f.Condition(conditionType)
		warns := c.Reason == plan.ReasonExpiring
		if warns || c.Status == metav1.ConditionFalse && !f.holds(v1alpha1.ConditionReconciling) && !f.Cluster.Spec.Hibernated {
			all = append(all, f.describe(c.Message))
		}
	}
	return all
}
