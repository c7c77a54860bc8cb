package plugin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
)

// maxFindings is how many findings a status shows.
const maxFindings = 5

func (s *session) statusCommand() *cobra.Command {
	return s.command("status", "Tell how a cluster is, and what to do next", func(ctx context.Context, name string) error {
		f, err := s.observe(ctx, name)
		if err != nil {
			return err
		}
		s.observeAlarms(ctx, f)
		return s.printStatus(s.Out, f)
	})
}

func (s *session) printStatus(out io.Writer, f *advice.Facts) error {
	for i, t := range []table{summary(f), memberTable(f, false), s.findingTable(advice.For(f))} {
		if i > 0 && len(t) > 0 {
			fmt.Fprintln(out) // the next write has the error, too
		}
		if err := t.print(out); err != nil {
			return err
		}
	}
	return nil
}

func summary(f *advice.Facts) (t table) {
	c := f.Cluster
	t.add("Cluster", fmt.Sprintf("%s in namespace %s, engine %s, version %s", c.Name, c.Namespace, c.Spec.Engine, cmp.Or(c.Status.Version, "not known")))
	t.add("State", state(f))
	if upgrade := f.Condition(v1alpha1.ConditionUpgradeFinished); upgrade.Status == metav1.ConditionFalse {
		t.add("Upgrade", "not finished: "+upgrade.Message)
	}
	t.add("Leader", cmp.Or(c.Status.Leader, "none"))
	// This is no finding: on a single node, as in development, there is nothing to do about it.
	if spread := f.Condition(v1alpha1.ConditionMembersSpread); spread.Status == metav1.ConditionFalse {
		t.add("Placement", "AT RISK: "+spread.Message)
	}
	t.add("Data", data(&c.Status))
	t.add("Alarms", alarms(f))
	t.add("Certificates", certificates(c.Status.TLS))
	t.add("Last backup", lastBackup(c.Status.LastBackup))
	for _, schedule := range f.Schedules {
		t.add("Schedule", describeSchedule(&schedule))
	}
	if len(f.Operators) == 0 && !f.OperatorsKnown {
		t.add("Operator", "you may not see it; if it does not run, this status is old")
	}
	if c.Spec.Keyspaces != nil {
		t.add("Keyspaces", countKeyspaces(f))
	}
	return t
}

func state(f *advice.Facts) string {
	ready := f.Condition(v1alpha1.ConditionReady)
	switch serves := f.Condition(v1alpha1.ConditionAvailable).Status; {
	case ready.Status == "":
		return "not reported yet"
	case ready.Status == metav1.ConditionTrue:
		return "Ready, " + ready.Message
	case len(f.Cluster.Status.Alarms) > 0:
		return fmt.Sprintf("not Ready (%s), and an alarm refuses requests", ready.Reason)
	case serves == metav1.ConditionTrue:
		return fmt.Sprintf("not Ready (%s), but a quorum serves", ready.Reason)
	case serves == metav1.ConditionFalse:
		return fmt.Sprintf("DOWN (%s), no quorum serves", ready.Reason)
	}
	return fmt.Sprintf("not known (%s)", ready.Reason)
}

func data(status *v1alpha1.MetaStoreClusterStatus) string {
	var largest, quota int64
	for _, m := range status.Members {
		largest = max(largest, m.DBSizeBytes)
	}
	if status.EffectiveTuning != nil {
		quota = status.EffectiveTuning.QuotaBackendBytes
	}
	if largest == 0 {
		return fmt.Sprintf("size not known, revision %d", status.Revision)
	}
	return fmt.Sprintf("%s, revision %d", use(largest, quota), status.Revision)
}

func alarms(f *advice.Facts) string {
	var all []string
	for _, a := range f.Cluster.Status.Alarms {
		all = append(all, fmt.Sprintf("%s of %s", a.Type, cmp.Or(a.Member, "member "+a.MemberID)))
	}
	switch storage := f.Condition(v1alpha1.ConditionStorageHealthy); {
	case len(all) > 0:
		return strings.Join(all, ", ")
	case storage.Status == metav1.ConditionFalse:
		return storage.Message
	case storage.Status != metav1.ConditionTrue:
		return "not known"
	}
	return "none"
}

func certificates(tls *v1alpha1.TLSStatus) string {
	if tls == nil || len(tls.Certificates) == 0 {
		return "none"
	}
	var all []string
	for _, c := range tls.Certificates {
		verb := "ends"
		if c.NotAfter.Time.Before(time.Now()) {
			verb = "ENDED"
		}
		all = append(all, fmt.Sprintf("%s %s %s", c.Name, verb, when(c.NotAfter.Time)))
	}
	return strings.Join(all, ", ")
}

func lastBackup(b *v1alpha1.LastBackupStatus) string {
	if b == nil {
		return "none"
	}
	return fmt.Sprintf("%s, %s, revision %d, %s", b.Name, when(b.CompletedAt.Time), b.Revision, size(b.StoredBytes))
}

func describeSchedule(s *v1alpha1.MetaStoreBackupSchedule) string {
	text := s.Name
	if s.Spec.Suspend {
		text += ", suspended"
	} else if next := s.Status.NextScheduleTime; next != nil {
		text += ", next backup " + when(next.Time)
	}
	if c := s.Status.Changes; c != nil && c.From != nil && c.Until != nil {
		text += fmt.Sprintf(", every moment from %s to %s", when(c.From.Time), when(c.Until.Time))
	}
	return text
}

func countKeyspaces(f *advice.Facts) string {
	ready := 0
	for _, k := range f.Keyspaces {
		if f.Readiness(&k).Status == metav1.ConditionTrue {
			ready++
		}
	}
	return fmt.Sprintf("%d of %d are Ready", ready, len(f.Keyspaces))
}

// findingTable has the cure for the most urgent finding. It only names the others, which often follow from it.
func (s *session) findingTable(all []advice.Finding) (t table) {
	if len(all) == 0 {
		return table{{"Next step", "Nothing has to be done."}}
	}
	first := all[0]
	t.add("Cause", first.Cause)
	t.add("Next step", first.Step)
	if first.Command != nil {
		t.add("", s.commandLine(first.Namespace, first.Command...))
	}
	for _, other := range all[1:min(len(all), maxFindings)] {
		t.add("Also", other.Cause)
	}
	if len(all) > maxFindings {
		t.add("Also", fmt.Sprintf("%d more", len(all)-maxFindings))
	}
	return t
}
