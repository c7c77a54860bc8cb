package advice

import (
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// quorumLost advises a step that gives up data only if the operator is certain that the quorum cannot come back.
func (f *Facts) quorumLost(cause string) Finding {
	certain := f.Condition(v1alpha1.ConditionAvailable).Reason == plan.ReasonDataLost
	pods := f.pods()
	// Members have the same data, so they often lack room or memory together.
	cramped := slices.IndexFunc(pods, func(p Finding) bool { return p.lacksRoom })
	switch {
	case f.AllLost():
		return f.restore(cause)
	case cramped >= 0:
		return pods[cramped]
	case certain && f.Cluster.Status.LostQuorum == nil: // an older operator
		return f.describe(cause)
	case certain && f.Survivor() != "" && !f.HasSilentMembers():
		step := fmt.Sprintf("Begin anew from %s, the best member that is left. Writes that only the lost members had are lost.", f.Survivor())
		return Finding{Cause: cause, Step: step, Command: f.plugin("recover")}
	case certain:
		step := "A member that does not answer may have the newest data. Bring it back first. Only if you cannot, use `kubectl metastore recover` or `restore`."
		return Finding{Cause: cause, Step: step, Command: f.plugin("members")}
	}
	step := "Bring the other members back; nothing is lost then. Only if they are gone for good, use `kubectl metastore recover`."
	return Finding{Cause: cause, Step: step, Command: f.plugin("members")}
}

// dataLost is about members whose data are gone or wrong.
func (f *Facts) dataLost(c metav1.Condition) Finding {
	name, status := f.operation().Member, f.Cluster.Status
	i := slices.IndexFunc(status.Members, func(m v1alpha1.MemberStatus) bool { return m.Name == name && m.ID != "" })
	repair := f.Cluster.Spec.Repair
	switch {
	case i >= 0 && repair != nil && repair.Mode == v1alpha1.RepairManual && f.holds(v1alpha1.ConditionAvailable) && f.operation().Type == v1alpha1.OperationReplace:
		return Finding{
			Cause: c.Message, Step: fmt.Sprintf("Remove %s. A new member takes its place, and copies the data of the others.", name),
			Command: f.plugin("ctl", "--", "member", "remove", status.Members[i].ID),
		}
	case f.AllLost():
		return f.restore(c.Message)
	}
	return f.describe(c.Message)
}

// restore chooses the newest data that are stored.
func (f *Facts) restore(cause string) Finding {
	out := Finding{Cause: cause, Step: "No backup of this cluster is known here. Bring the volumes back, or write a MetaStoreRestore for a stored backup."}
	var newest time.Time
	choose := func(at time.Time, source string) {
		newest, out.Command = at, f.plugin("restore", source, "--backup-first=false")
		out.Step = fmt.Sprintf("Restore the data of %s. Later writes are lost.", at.UTC().Format(time.RFC3339))
	}
	backups := f.CompleteBackups()
	if i := slices.IndexFunc(backups, func(b v1alpha1.MetaStoreBackup) bool { return !f.IsForeign(&b) }); i >= 0 {
		choose(backups[i].Status.Manifest.CreatedAt.Time, "--backup="+backups[i].Name)
	} else if len(backups) > 0 { // all are from before a restore, so the newest may have what the user wanted to undo
		out.Step, out.Command = "Choose a backup from before the last restore. This lists them.", f.plugin("restore")
	}
	for _, s := range f.Schedules {
		if c := s.Status.Changes; c != nil && c.Until != nil && c.Until.After(newest) {
			choose(c.Until.Time, "--schedule="+s.Name)
		}
	}
	return out
}

func (f *Facts) foreignMember(cause string) Finding {
	if len(f.ForeignMembers) == 0 {
		return Finding{Cause: cause, Step: "Find its ID.", Command: f.plugin("ctl", "--", "member", "list")}
	}
	id := f.ForeignMembers[0]
	return Finding{Cause: cause, Step: fmt.Sprintf("Remove the member %s, if nobody needs it.", id), Command: f.plugin("ctl", "--", "member", "remove", id)}
}
