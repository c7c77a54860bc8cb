package plugin

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

const recoverLongHelp = `Force a new cluster from the most up-to-date surviving member, after a permanent loss of quorum.

Writes that reached only the lost members are lost. All other members start with empty volumes.`

func (s *cliSession) newRecoverCommand() *cobra.Command {
	var w waitFlags
	var yes bool
	cmd := s.newSubcommand("recover", "Force a new cluster from a surviving member after a loss of quorum",
		func(ctx context.Context, name string) error {
			f, err := s.observeCluster(ctx, name)
			if err != nil {
				return err
			}
			name = f.Cluster.Name
			available := f.Condition(v1alpha1.ConditionAvailable)
			status := s.formatKubectlCommand(s.namespace, "metastore", "status", name)
			if err := s.checkCanRestore(f); err != nil {
				return err
			}
			switch {
			case available.Status == metav1.ConditionTrue:
				return fmt.Errorf("the cluster has quorum, so there is nothing to recover; see: %s", status)
			case available.Status != metav1.ConditionFalse:
				return fmt.Errorf("the operator cannot determine whether the cluster has quorum; see: %s", status)
			case f.Cluster.Status.LostQuorum != nil && f.MostUpToDateSurvivingMember() == "":
				return fmt.Errorf("the operator has found no surviving member to recover from; see: %s", status)
			}
			s.logf("The operator reports: %s.", f.Condition(v1alpha1.ConditionReady).Message)
			if f.HasUnreachableMembers() {
				s.logf("Unreachable members may have newer data. Bringing them back first reduces or avoids data loss.")
			}
			s.logf("Cluster %s will be recovered from %s. Writes that reached only the other members will be lost.", name,
				cmp.Or(f.MostUpToDateSurvivingMember(), "the most up-to-date reachable member"))
			if err := s.promptForConfirmation(ctx, yes, name); err != nil {
				return err
			}
			return s.createRestore(ctx, w, backupTarget{clusterName: name},
				v1alpha1.MetaStoreRestoreSpec{Mode: v1alpha1.RestoreForceNewCluster, ClusterName: name, ConfirmClusterName: name})
		})
	cmd.Long = recoverLongHelp
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not ask for confirmation before discarding the other members' data.")
	w.addToFlagSet(cmd.Flags())
	return cmd
}
