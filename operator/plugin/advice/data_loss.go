package advice

import (
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// diagnoseQuorumLoss returns the remedy for a cluster without quorum. It recommends a step that loses data
// only if the operator is certain that quorum cannot be regained.
func (f *ObservedCluster) diagnoseQuorumLoss(cause string) Finding {
	lossIsPermanent := f.Condition(v1alpha1.ConditionAvailable).Reason == v1alpha1.ReasonDataLost
	pods := f.diagnosePods()
	// Look for a member that ran out of disk space or memory. That is a common cause of quorum loss, because
	// all members store the same data and hit the limit at about the same time.
	starvedIndex := slices.IndexFunc(pods, func(p Finding) bool { return p.needsMoreMemoryOrDisk })
	switch {
	case f.AllMembersLost():
		return f.recommendRestore(cause)
	case starvedIndex >= 0:
		return pods[starvedIndex]
	// An older operator does not report status.lostQuorum, so there is not enough information to recommend a
	// specific remedy.
	case lossIsPermanent && f.Cluster.Status.LostQuorum == nil:
		return f.findingSuggestingDescribe(cause)
	case lossIsPermanent && f.MostUpToDateSurvivingMember() != "" && !f.HasUnreachableMembers():
		step := fmt.Sprintf("Force a new cluster from %s, the most up-to-date surviving member. "+
			"Writes that reached only the lost members will be lost.", f.MostUpToDateSurvivingMember())
		return Finding{Cause: cause, Remedy: step, KubectlArgs: f.pluginCommandArgs("recover")}
	case lossIsPermanent:
		step := "An unreachable member may have the newest data. Bring it back first. " +
			"Use " + f.mention("recover") + " or " + f.mention("restore") + " only if you cannot."
		return Finding{Cause: cause, Remedy: step, KubectlArgs: f.pluginCommandArgs("members")}
	}
	step := "Bring the other members back, and no data is lost. Use " + f.mention("recover") + " only if they are permanently gone."
	return Finding{Cause: cause, Remedy: step, KubectlArgs: f.pluginCommandArgs("members")}
}

// diagnoseDataLoss returns the remedy for a member whose data is missing, corrupt or from another cluster.
func (f *ObservedCluster) diagnoseDataLoss(c metav1.Condition) Finding {
	name := f.currentOperation().Member
	status := f.Cluster.Status
	i := slices.IndexFunc(status.Members, func(m v1alpha1.MemberStatus) bool { return m.Name == name && m.ID != "" })
	repair := f.Cluster.Spec.Repair
	switch {
	case i >= 0 && repair != nil && repair.Mode == v1alpha1.RepairManual &&
		f.isConditionTrue(v1alpha1.ConditionAvailable) && f.currentOperation().Type == v1alpha1.OperationReplace:
		return Finding{
			Cause: c.Message, Remedy: fmt.Sprintf("Remove %s. A new member will replace it and replicate the data from the others.", name),
			KubectlArgs: f.pluginCommandArgs("ctl", "--", "member", "remove", status.Members[i].ID),
		}
	case f.AllMembersLost():
		return f.recommendRestore(c.Message)
	}
	return f.findingSuggestingDescribe(c.Message)
}

// recommendRestore recommends restoring from the most recent backup or change archive.
func (f *ObservedCluster) recommendRestore(cause string) Finding {
	out := Finding{Cause: cause, Remedy: "No backup of this cluster was found. Recover the volumes, or create a MetaStoreRestore " +
		"that refers to a backup artifact."}
	var newest time.Time
	choose := func(at time.Time, source string) {
		newest = at
		out.KubectlArgs = f.pluginCommandArgs("restore", source, "--backup-first=false")
		out.Remedy = fmt.Sprintf("Restore the data as of %s. Later writes will be lost.", at.UTC().Format(time.RFC3339))
	}
	backups := f.CompleteBackups()
	if i := slices.IndexFunc(backups, func(b v1alpha1.MetaStoreBackup) bool { return !f.IsFromOtherCluster(&b) }); i >= 0 {
		choose(backups[i].Status.Manifest.CreatedAt.Time, "--backup="+backups[i].Name)
	} else if len(backups) > 0 {
		// All backups were taken before the cluster's last restore. Let the user choose one, because the
		// newest may contain the unwanted changes that the last restore undid.
		out.Remedy = "Choose a backup from before the last restore. This command lists them."
		out.KubectlArgs = f.pluginCommandArgs("restore")
	}
	for _, s := range f.BackupSchedules {
		if c := s.Status.Changes; c != nil && c.Until != nil && c.Until.After(newest) {
			choose(c.Until.Time, "--schedule="+s.Name)
		}
	}
	return out
}

func (f *ObservedCluster) diagnoseMemberWithoutPod(cause string) Finding {
	if len(f.MemberIDsWithoutPod) == 0 {
		return Finding{Cause: cause, Remedy: "Look up the member's ID.", KubectlArgs: f.pluginCommandArgs("ctl", "--", "member", "list")}
	}
	for _, pod := range f.MemberPods {
		if !slices.ContainsFunc(f.Cluster.Status.Members, func(m v1alpha1.MemberStatus) bool { return m.Name == pod.Name && m.ID != "" }) {
			return Finding{
				Cause: cause, Remedy: "Check whether the member runs in " + pod.Name + " with a wrong peer URL.",
				KubectlArgs: f.pluginCommandArgs("ctl", "--", "member", "list"),
			}
		}
	}
	id := f.MemberIDsWithoutPod[0]
	return Finding{
		Cause: cause, Remedy: fmt.Sprintf("Remove member %s if it is not needed.", id),
		KubectlArgs: f.pluginCommandArgs("ctl", "--", "member", "remove", id),
	}
}
