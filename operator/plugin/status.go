package plugin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
)

// maxPrintedFindings limits the number of diagnosed problems that the status command prints.
const maxPrintedFindings = 5

func (s *cliSession) newStatusCommand() *cobra.Command {
	return s.newSubcommand("status", "Show the health of a cluster and the recommended next step",
		func(ctx context.Context, name string) error {
			f, err := s.observeCluster(ctx, name)
			if err != nil {
				return err
			}
			s.observeKeyspaceAlarms(ctx, f)
			return s.printStatus(s.Out, f)
		})
}

func (s *cliSession) printStatus(out io.Writer, f *advice.ObservedCluster) error {
	for i, t := range []textTable{buildStatusSummaryTable(f), buildMemberTable(f, false), s.buildFindingTable(advice.Diagnose(f))} {
		if i > 0 && len(t) > 0 {
			fmt.Fprintln(out) // ignore a write error, because printing the table below reports the same error
		}
		if err := t.print(out); err != nil {
			return err
		}
	}
	return nil
}

func buildStatusSummaryTable(f *advice.ObservedCluster) (t textTable) {
	c := f.Cluster
	t.addRow("Cluster", fmt.Sprintf("%s in namespace %s, engine %s, version %s", c.Name, c.Namespace, c.Spec.Engine,
		cmp.Or(c.Status.Version, "unknown")))
	t.addRow("State", describeClusterState(f))
	if upgrade := f.Condition(v1alpha1.ConditionUpgradeFinished); upgrade.Status == metav1.ConditionFalse {
		t.addRow("Upgrade", "not finished: "+upgrade.Message)
	}
	t.addRow("Leader", cmp.Or(c.Status.Leader, "none"))
	// If one node runs a majority of the members, mention it in the summary but do not list it as a problem,
	// because it is unavoidable on a single-node development cluster.
	if spread := f.Condition(v1alpha1.ConditionMembersSpread); spread.Status == metav1.ConditionFalse {
		t.addRow("Placement", "AT RISK: "+spread.Message)
	}
	t.addRow("Data", describeDataSize(&c.Status))
	if replicating := f.Condition(v1alpha1.ConditionReplicating); replicating.Status != "" {
		t.addRow("Replication", describeReplication(replicating, c.Status.Replica)+": "+replicating.Message)
	}
	t.addRow("Alarms", describeAlarms(f))
	t.addRow("Certificates", describeCertificates(c.Status.TLS))
	t.addRow("Last backup", describeLastBackup(c.Status.LastBackup))
	for _, schedule := range f.BackupSchedules {
		t.addRow("Schedule", describeSchedule(&schedule))
	}
	if len(f.OperatorDeployments) == 0 && !f.IsOperatorListComplete {
		t.addRow("Operator", "not visible to you; if it is not running, this status is stale")
	}
	if c.Spec.Keyspaces != nil {
		t.addRow("Keyspaces", describeKeyspaceReadiness(f))
	}
	return t
}

func describeClusterState(f *advice.ObservedCluster) string {
	ready := f.Condition(v1alpha1.ConditionReady)
	switch available := f.Condition(v1alpha1.ConditionAvailable).Status; {
	case ready.Status == "":
		return "not reported yet"
	case ready.Status == metav1.ConditionTrue:
		return "Ready, " + ready.Message
	case len(f.Cluster.Status.Alarms) > 0:
		return fmt.Sprintf("not Ready (%s), requests are rejected because of an alarm", ready.Reason)
	case available == metav1.ConditionTrue:
		return fmt.Sprintf("not Ready (%s), but available", ready.Reason)
	case available == metav1.ConditionFalse:
		return fmt.Sprintf("DOWN (%s), no quorum", ready.Reason)
	}
	return fmt.Sprintf("unknown (%s)", ready.Reason)
}

func describeReplication(replicating metav1.Condition, status *v1alpha1.ReplicaStatus) string {
	switch {
	case status == nil || status.LagSeconds == nil || replicating.Status == metav1.ConditionUnknown:
		return replicating.Reason
	case *status.LagSeconds == 0:
		return replicating.Reason + ", lag under 5s"
	}
	return fmt.Sprintf("%s, lag %s", replicating.Reason, time.Duration(*status.LagSeconds)*time.Second)
}

func describeDataSize(status *v1alpha1.MetaStoreClusterStatus) string {
	var largest, quota int64
	for _, m := range status.Members {
		largest = max(largest, m.DBSizeBytes)
	}
	if status.EffectiveTuning != nil {
		quota = status.EffectiveTuning.QuotaBackendBytes
	}
	if largest == 0 {
		return fmt.Sprintf("size unknown, revision %d", status.Revision)
	}
	return fmt.Sprintf("%s, revision %d", formatUsage(largest, quota), status.Revision)
}

func describeAlarms(f *advice.ObservedCluster) string {
	var all []string
	for _, a := range f.Cluster.Status.Alarms {
		all = append(all, fmt.Sprintf("%s on %s", a.Type, cmp.Or(a.Member, "member "+a.MemberID)))
	}
	switch storage := f.Condition(v1alpha1.ConditionStorageHealthy); {
	case len(all) > 0:
		return strings.Join(all, ", ")
	case storage.Status == metav1.ConditionFalse:
		return storage.Message
	case storage.Status != metav1.ConditionTrue:
		return "unknown"
	}
	return "none"
}

func describeCertificates(tls *v1alpha1.TLSStatus) string {
	if tls == nil || len(tls.Certificates) == 0 {
		return "none"
	}
	var all []string
	for _, c := range tls.Certificates {
		verb := "expires"
		if c.NotAfter.Time.Before(time.Now()) {
			verb = "EXPIRED"
		}
		all = append(all, fmt.Sprintf("%s %s %s", c.Name, verb, formatRelativeTime(c.NotAfter.Time)))
	}
	return strings.Join(all, ", ")
}

func describeLastBackup(b *v1alpha1.LastBackupStatus) string {
	if b == nil {
		return "none"
	}
	return fmt.Sprintf("%s, %s, revision %d, %s", b.Name, formatRelativeTime(b.CompletedAt.Time), b.Revision, formatSize(b.StoredBytes))
}

func describeSchedule(s *v1alpha1.MetaStoreBackupSchedule) string {
	text := s.Name
	if s.Spec.Suspend {
		text += ", suspended"
	} else if next := s.Status.NextScheduleTime; next != nil {
		text += ", next backup " + formatRelativeTime(next.Time)
	}
	if c := s.Status.Changes; c != nil && c.From != nil && c.Until != nil {
		text += fmt.Sprintf(", recovery window from %s to %s", formatRelativeTime(c.From.Time), formatRelativeTime(c.Until.Time))
	}
	return text
}

func describeKeyspaceReadiness(f *advice.ObservedCluster) string {
	ready := 0
	for _, k := range f.Keyspaces {
		if f.KeyspaceReadiness(&k).Status == metav1.ConditionTrue {
			ready++
		}
	}
	return fmt.Sprintf("%d of %d are Ready", ready, len(f.Keyspaces))
}

// buildFindingTable returns the table of diagnosed problems. It shows the remedy only for the most urgent
// problem, and just the cause for the others, because they are often consequences of the first.
func (s *cliSession) buildFindingTable(all []advice.Finding) (t textTable) {
	if len(all) == 0 {
		return textTable{{"Next step", "No action is needed."}}
	}
	first := all[0]
	t.addRow("Cause", s.addConnectionFlags(first.Cause))
	t.addRow("Next step", s.completeMentionedCommands(first.Remedy))
	if first.KubectlArgs != nil {
		t.addRow("", s.formatKubectlCommand(first.Namespace, first.KubectlArgs...))
	}
	for _, other := range all[1:min(len(all), maxPrintedFindings)] {
		t.addRow("Also", s.addConnectionFlags(other.Cause))
	}
	if len(all) > maxPrintedFindings {
		t.addRow("Also", fmt.Sprintf("%d more", len(all)-maxPrintedFindings))
	}
	return t
}

var mentionedCommand = regexp.MustCompile("`kubectl [^`]+`")

// completeMentionedCommands adds the namespace and the connection flags to the commands in a remedy.
func (s *cliSession) completeMentionedCommands(remedy string) string {
	return mentionedCommand.ReplaceAllStringFunc(remedy, func(command string) string {
		return "`" + s.formatKubectlCommand(s.namespace, strings.Fields(strings.Trim(command, "`"))[1:]...) + "`"
	})
}

// addConnectionFlags adds the connection flags to the kubectl commands in a message of the operator, which knows
// the namespace, but not the user's context.
func (s *cliSession) addConnectionFlags(message string) string {
	command := "kubectl "
	for _, flag := range s.connectionArgs() {
		command += shellQuote(flag) + " "
	}
	return strings.NewReplacer("kubectl exec ", command+"exec ", "kubectl get ", command+"get ").Replace(message)
}
