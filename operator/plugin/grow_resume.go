package plugin

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/kubeapi"
)

// gitOpsWarning is printed after every spec change, because Helm or a GitOps tool would revert the change.
const gitOpsWarning = "If Helm or GitOps manages this object, make the same change there."

type growFlags struct {
	waitFlags
	keyspaceName                   string
	quota, volumeSize, memoryLimit sizeFlag
}

func (s *cliSession) newGrowCommand() *cobra.Command {
	var o growFlags
	cmd := s.newSubcommand("grow", "Increase the quota, volume size or memory of a cluster, or the quota of a keyspace",
		func(ctx context.Context, name string) error {
			if o.keyspaceName != "" {
				return s.growKeyspace(ctx, name, &o)
			}
			return s.growCluster(ctx, name, &o)
		})
	fs := cmd.Flags()
	fs.Var(&o.quota, "quota", "New quota, such as 4Gi. For a cluster, this triggers a rolling restart.")
	fs.Var(&o.volumeSize, "size", "New size of each member's volume.")
	fs.Var(&o.memoryLimit, "memory", "New memory limit of each member. This triggers a rolling restart.")
	fs.StringVar(&o.keyspaceName, "keyspace", "", "Change the quota of this MetaStoreKeyspace.")
	o.addToFlagSet(fs)
	cmd.MarkFlagsOneRequired("quota", "size", "memory")
	cmd.MarkFlagsMutuallyExclusive("keyspace", "size")
	cmd.MarkFlagsMutuallyExclusive("keyspace", "memory")
	return cmd
}

// checkNotSmaller returns an error if the flag's size is below the current size, which is probably a typo.
func (f *sizeFlag) checkNotSmaller(flag string, currentBytes int64) error {
	if f.quantity != nil && f.quantity.Value() < currentBytes {
		return fmt.Errorf("--%s is %s; it must be at least the current size, %s", flag, f.quantity, formatSize(currentBytes))
	}
	return nil
}

func (s *cliSession) growCluster(ctx context.Context, name string, o *growFlags) error {
	c, err := s.findCluster(ctx, name)
	if err != nil {
		return err
	}
	var quota, memory int64
	if t := c.Status.EffectiveTuning; t != nil {
		quota = t.QuotaBackendBytes
	}
	if r := c.Spec.Resources; r != nil {
		memory = r.Limits.Memory().Value()
	}
	if err := errors.Join(o.quota.checkNotSmaller("quota", quota),
		o.volumeSize.checkNotSmaller("size", c.Spec.Storage.Size.Value()), o.memoryLimit.checkNotSmaller("memory", memory)); err != nil {
		return err
	}
	fields := map[string]any{}
	if o.quota.quantity != nil {
		fields["server"] = map[string]any{"quotaBackendBytes": o.quota.quantity}
	}
	if o.volumeSize.quantity != nil {
		fields["storage"] = map[string]any{"size": o.volumeSize.quantity}
	}
	if o.memoryLimit.quantity != nil {
		fields["resources"] = map[string]any{"limits": map[string]any{"memory": o.memoryLimit.quantity}}
	}
	return s.patchClusterSpec(ctx, o.waitFlags, c.Name, fields)
}

func (s *cliSession) patchClusterSpec(ctx context.Context, w waitFlags, name string, fields map[string]any) error {
	c, err := kubeapi.Clusters.PatchSpec(ctx, s.kubeClient, s.namespace, name, fields)
	if err != nil {
		return err
	}
	s.logf("Updated the spec of %s. %s", name, gitOpsWarning)
	if c.Spec.Paused || c.Spec.Hibernated {
		return printResult(s.Out, "The change takes effect when the cluster is resumed: %s",
			s.formatKubectlCommand(s.namespace, "metastore", "resume", name))
	}
	if u := c.Spec.Update; u != nil && u.Strategy == v1alpha1.UpdateOnDelete {
		return printResult(s.Out, "The update strategy is OnDelete, so you may have to delete the pods yourself. Check with: %s",
			s.formatKubectlCommand(s.namespace, "metastore", "status", name))
	}
	if !w.shouldWait {
		return nil
	}
	return s.waitForCluster(ctx, w, name)
}

func (s *cliSession) growKeyspace(ctx context.Context, cluster string, o *growFlags) error {
	k, err := s.findKeyspace(ctx, cluster, o.keyspaceName)
	if err != nil {
		return err
	}
	if err := o.quota.checkNotSmaller("quota", k.Status.QuotaBytes); err != nil {
		return err
	}
	if _, err := kubeapi.Keyspaces.PatchSpec(ctx, s.kubeClient, s.namespace, o.keyspaceName,
		map[string]any{"quota": o.quota.quantity}); err != nil {
		return err
	}
	if s.logf("Updated the spec of %s. %s", o.keyspaceName, gitOpsWarning); !o.shouldWait {
		return nil
	}
	err = s.waitForCondition(ctx, o.waitFlags, waitTarget{
		displayName:    "keyspace " + o.keyspaceName,
		inspectCommand: s.formatKubectlCommand(s.namespace, "describe", "metastorekeyspace", o.keyspaceName),
		conditionType:  v1alpha1.ConditionReady,
		readConditions: func(ctx context.Context) (_ []metav1.Condition, err error) {
			if k, err = kubeapi.Keyspaces.Get(ctx, s.kubeClient, s.namespace, o.keyspaceName); err != nil {
				return nil, err
			}
			return conditionsIfGenerationObserved(k.Status.Conditions, k.Generation), nil
		},
	})
	if err != nil {
		return err
	}
	return printResult(s.Out, "Keyspace %s is Ready with a quota of %s.", o.keyspaceName, formatSize(k.Status.QuotaBytes))
}

func (s *cliSession) newResumeCommand() *cobra.Command {
	var w waitFlags
	cmd := s.newSubcommand("resume", "Resume a paused or hibernated cluster", func(ctx context.Context, name string) error {
		c, err := s.findCluster(ctx, name)
		if err != nil {
			return err
		}
		if !c.Spec.Paused && !c.Spec.Hibernated {
			return printResult(s.Out, "Cluster %s is neither paused nor hibernated.", c.Name)
		}
		return s.patchClusterSpec(ctx, w, c.Name, map[string]any{"paused": nil, "hibernated": nil})
	})
	w.addToFlagSet(cmd.Flags())
	return cmd
}
