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

func (s *session) keyspacesCommand() *cobra.Command {
	return s.command("keyspaces", "List the keyspaces with their sizes and alarms", func(ctx context.Context, name string) error {
		f, err := s.observe(ctx, name)
		if err != nil {
			return err
		}
		stored, err := s.storedKeyspaces(ctx, f)
		if err != nil && len(f.Keyspaces) == 0 {
			return err
		}
		if err != nil {
			s.say("Warning: cannot query any member, so this is the last status that the operator reported: %v", err)
		}
		if len(stored)+len(f.Keyspaces) == 0 {
			return write(s.Out, "The cluster has only the default keyspace.")
		}
		return keyspaceTable(f.Keyspaces, stored).print(s.Out)
	})
}

// observeAlarms adds the live keyspace state from a member to f, if the cluster has keyspaces enabled and is
// available.
func (s *session) observeAlarms(ctx context.Context, f *advice.Facts) {
	if f.Cluster.Spec.Keyspaces == nil || f.Condition(v1alpha1.ConditionAvailable).Status != metav1.ConditionTrue {
		return
	}
	var err error
	if f.Stored, err = s.storedKeyspaces(ctx, f); err != nil {
		s.say("Warning: cannot query any member, so the keyspace status may be up to five minutes old: %v", err)
	}
}

func (s *session) storedKeyspaces(ctx context.Context, f *advice.Facts) (all []advice.StoredKeyspace, err error) {
	out, err := s.ask(ctx, f, "", "keyspace", "list", "--json")
	if err != nil {
		return nil, err
	}
	for line := range bytes.Lines(out) {
		var k advice.StoredKeyspace
		if err := json.Unmarshal(line, &k); err != nil {
			return nil, fmt.Errorf("parse the keyspace list: %w", err)
		}
		all = append(all, k)
	}
	return all, nil
}

// keyspaceTable returns a row for each MetaStoreKeyspace, and for each keyspace that no MetaStoreKeyspace
// manages.
func keyspaceTable(objects []v1alpha1.MetaStoreKeyspace, stored []advice.StoredKeyspace) table {
	t := table{{"OBJECT", "KEYSPACE", "GROUP", "KEYS", "REVISION", "SIZE", "STATE"}}
	add := func(object string, k advice.StoredKeyspace, state string) {
		t.add(object, k.Name, fmt.Sprint(k.Group), fmt.Sprint(k.Keys), fmt.Sprint(k.Revision), use(k.SizeBytes, k.QuotaBytes), cmp.Or(strings.Join(k.Alarms, " "), state))
	}
	for _, o := range objects {
		ready := advice.Condition(o.Status.Conditions, v1alpha1.ConditionReady)
		object, state := o.Namespace+"/"+o.Name, cmp.Or(ready.Message, "not reported yet")
		if ready.Status == metav1.ConditionTrue {
			state = "Ready"
		}
		i := slices.IndexFunc(stored, func(k advice.StoredKeyspace) bool { return k.Name == o.Status.Keyspace })
		if i < 0 {
			t.add(object, orNone(o.Status.Keyspace), none, none, fmt.Sprint(o.Status.Revision), use(o.Status.SizeBytes, o.Status.QuotaBytes), state)
			continue
		}
		add(object, stored[i], state)
		stored = slices.Delete(stored, i, i+1)
	}
	for _, k := range stored {
		add(none, k, "no alarm")
	}
	return t
}
