package plugin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
)

func (s *cliSession) newKeyspacesCommand() *cobra.Command {
	return s.newSubcommand("keyspaces", "List the keyspaces with their sizes and alarms", func(ctx context.Context, name string) error {
		f, err := s.observeCluster(ctx, name)
		if err != nil {
			return err
		}
		live, err := s.fetchLiveKeyspaces(ctx, f)
		if err != nil && len(f.Keyspaces) == 0 {
			return err
		}
		if err != nil {
			s.logf("Warning: cannot query any member, so this is the last status that the operator reported: %v", err)
		}
		if len(live)+len(f.Keyspaces) == 0 {
			return printResult(s.Out, "The cluster has only the default keyspace.")
		}
		return buildKeyspaceTable(f.Keyspaces, live).print(s.Out)
	})
}

// observeKeyspaceAlarms asks a member for the current state of all keyspaces, including their alarms, and
// stores it in f. It does nothing unless the cluster has keyspaces enabled and is available.
func (s *cliSession) observeKeyspaceAlarms(ctx context.Context, f *advice.ObservedCluster) {
	if f.Cluster.Spec.Keyspaces == nil || f.Condition(v1alpha1.ConditionAvailable).Status != metav1.ConditionTrue {
		return
	}
	var err error
	if f.LiveKeyspaces, err = s.fetchLiveKeyspaces(ctx, f); err != nil {
		s.logf("Warning: cannot query any member, so the keyspace status may be up to five minutes old: %v", err)
	}
}

func (s *cliSession) fetchLiveKeyspaces(ctx context.Context, f *advice.ObservedCluster) (all []advice.LiveKeyspace, err error) {
	out, err := s.execInMemberAndCaptureOutput(ctx, f, "", "keyspace", "list", "--json")
	if err != nil {
		return nil, err
	}
	for line := range bytes.Lines(out) {
		var k advice.LiveKeyspace
		if err := json.Unmarshal(line, &k); err != nil {
			return nil, fmt.Errorf("parse the keyspace list: %w", err)
		}
		all = append(all, k)
	}
	return all, nil
}

// buildKeyspaceTable returns a row for each MetaStoreKeyspace, and for each keyspace that no MetaStoreKeyspace
// manages.
func buildKeyspaceTable(objects []v1alpha1.MetaStoreKeyspace, live []advice.LiveKeyspace) textTable {
	t := textTable{{"OBJECT", "KEYSPACE", "GROUP", "KEYS", "REVISION", "SIZE", "STATE"}}
	add := func(object string, k advice.LiveKeyspace, state string) {
		t.addRow(object, k.Name, fmt.Sprint(k.RaftGroupID), fmt.Sprint(k.KeyCount), fmt.Sprint(k.Revision),
			formatUsage(k.SizeBytes, k.QuotaBytes), cmp.Or(strings.Join(k.Alarms, " "), state))
	}
	for _, o := range objects {
		ready := advice.FindCondition(o.Status.Conditions, v1alpha1.ConditionReady)
		object := o.Namespace + "/" + o.Name
		state := cmp.Or(ready.Message, "not reported yet")
		if ready.Status == metav1.ConditionTrue {
			state = "Ready"
		}
		if replicating := advice.FindCondition(o.Status.Conditions, v1alpha1.ConditionReplicating); replicating.Status != "" {
			state += " (" + describeReplication(replicating, o.Status.Replica) + ")"
		}
		i := slices.IndexFunc(live, func(k advice.LiveKeyspace) bool { return k.Name == o.Status.Keyspace })
		if i < 0 {
			t.addRow(object, cellOrDash(o.Status.Keyspace), emptyCell, emptyCell, fmt.Sprint(o.Status.Revision),
				formatUsage(o.Status.SizeBytes, o.Status.QuotaBytes), state)
			continue
		}
		add(object, live[i], state)
		live = slices.Delete(live, i, i+1)
	}
	for _, k := range live {
		add(emptyCell, k, "no alarm")
	}
	return t
}
