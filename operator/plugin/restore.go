package plugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
	"metastore.io/metastore/operator/plugin/kubeapi"
)

const restoreLongHelp = `Restore a cluster or one keyspace from a backup or to a point in time, replacing its data.

A cluster is stopped during the restore. A keyspace stays available. Without --backup or
--schedule, the command lists the available sources.

The current data is backed up first, unless it is lost or corrupt. That backup is stored in the
same destination as the source of the restore.`

const restoreExample = `  kubectl metastore restore store --backup=nightly-1
  kubectl metastore restore store --schedule=nightly --until=2026-03-01T14:02:00+01:00
  kubectl metastore restore --keyspace=blue --backup=blue-1`

// maxRevisionBump is the largest spec.revisionBump that a MetaStoreRestore accepts.
const maxRevisionBump = 1_000_000_000_000

type restoreFlags struct {
	waitFlags
	keyspaceName, backupName, scheduleName, untilTime  string
	untilRevision                                      int64
	allowForeignCluster, backupFirst, skipConfirmation bool
}

func (s *cliSession) newRestoreCommand() *cobra.Command {
	var o restoreFlags
	cmd := s.newSubcommand("restore", "Restore a cluster or a keyspace from a backup or to a point in time",
		func(ctx context.Context, name string) error {
			if o.keyspaceName != "" {
				return s.restoreKeyspace(ctx, name, &o)
			}
			return s.restoreCluster(ctx, name, &o)
		})
	cmd.Long = restoreLongHelp
	cmd.Example = restoreExample
	fs := cmd.Flags()
	fs.StringVar(&o.keyspaceName, "keyspace", "", "Restore only this MetaStoreKeyspace.")
	fs.StringVar(&o.backupName, "backup", "", "MetaStoreBackup to restore.")
	fs.StringVar(&o.scheduleName, "schedule", "", "MetaStoreBackupSchedule whose change archive to restore from. By default, all "+
		"archived changes are replayed.")
	fs.StringVar(&o.untilTime, "until", "", "With --schedule: target time, including the time zone, such as 2026-03-01T14:02:00+01:00.")
	fs.Int64Var(&o.untilRevision, "until-revision", 0, "With --schedule: target revision. Combined with --until, selects the last "+
		"occurrence of this revision at or before that time.")
	fs.BoolVar(&o.allowForeignCluster, "allow-foreign-cluster", false,
		"Allow data from another cluster or keyspace, or from this cluster before an earlier restore.")
	fs.BoolVar(&o.backupFirst, "backup-first", true, "Back up the current data first, unless it is lost or corrupt.")
	fs.BoolVarP(&o.skipConfirmation, "yes", "y", false, "Do not ask for confirmation before replacing the current data.")
	o.addToFlagSet(fs)
	cmd.MarkFlagsMutuallyExclusive("backup", "schedule")
	cmd.MarkFlagsMutuallyExclusive("backup", "until")
	cmd.MarkFlagsMutuallyExclusive("backup", "until-revision")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		until, ok := toRFC3339(o.untilTime)
		if o.untilTime != "" && !ok {
			return fmt.Errorf(
				"--until is %q; it must be a time with a time zone, such as 2026-03-01T14:02:00+01:00 or '2026-03-01 13:02:00 UTC'",
				o.untilTime)
		}
		o.untilTime = until
		if fs.Changed("until-revision") && o.untilRevision < 1 {
			return fmt.Errorf("--until-revision is %d; it must be at least 1", o.untilRevision)
		}
		return nil
	}
	return cmd
}

func (s *cliSession) restoreCluster(ctx context.Context, name string, o *restoreFlags) error {
	f, err := s.observeCluster(ctx, name)
	if err != nil {
		return err
	}
	c := f.Cluster
	target := backupTarget{clusterName: f.Cluster.Name}
	from, err := s.findRestoreSource(ctx, o, target)
	if err != nil {
		return err
	}
	if err := s.checkCanRestore(f); err != nil {
		return err
	}
	// revisionsAhead is an upper bound on the difference between the cluster's current revision and the
	// revision to be restored.
	revisionsAhead := c.Status.Revision
	if b := from.backup; b != nil {
		if f.IsFromOtherCluster(b) && !o.allowForeignCluster {
			return fmt.Errorf(
				"backup %s is from another cluster, or from this cluster before a restore; to use it anyway, "+
					"add --allow-foreign-cluster", b.Name)
		}
		revisionsAhead -= b.Status.Manifest.Revision
	}
	spec := v1alpha1.MetaStoreRestoreSpec{
		Mode: v1alpha1.RestoreInPlace, ClusterName: c.Name, ConfirmClusterName: c.Name, Source: &from.RestoreSource,
		Until:               from.recoveryPoint,
		AllowForeignCluster: &o.allowForeignCluster,
		RevisionBump:        new(min(v1alpha1.DefaultRevisionBump+max(revisionsAhead, 0), maxRevisionBump)),
	}
	corrupt := slices.ContainsFunc(c.Status.Alarms, func(a v1alpha1.AlarmStatus) bool { return a.Type == v1alpha1.AlarmCorrupt })
	backUpFirst := o.backupFirst && !corrupt && !f.AllMembersLost()
	if backUpFirst && f.Condition(v1alpha1.ConditionAvailable).Status != metav1.ConditionTrue {
		return fmt.Errorf("the cluster has no quorum, so its current data cannot be backed up, but members may still have it; see "+
			"%s, or discard it with --backup-first=false",
			s.formatKubectlCommand(s.namespace, "metastore", "status", c.Name))
	}
	if backUpFirst {
		spec.PreRestoreBackup = &from.backupSettings.Destination
	}
	if !o.backupFirst && f.Condition(v1alpha1.ConditionAvailable).Status == metav1.ConditionTrue {
		s.logf("Warning: %s has quorum and still has its data. This restore discards that data.", c.Name)
	}
	s.logf("All members of %s will be stopped, and all its keyspaces will be restored from %s. %s", c.Name,
		from.description, preRestoreBackupNotice(backUpFirst))
	if err := s.promptForConfirmation(ctx, o.skipConfirmation, c.Name); err != nil {
		return err
	}
	return s.createRestore(ctx, o.waitFlags, target, spec)
}

func (s *cliSession) restoreKeyspace(ctx context.Context, cluster string, o *restoreFlags) error {
	k, err := s.findKeyspace(ctx, cluster, o.keyspaceName)
	if err != nil {
		return err
	}
	// Backups of the whole cluster also contain this keyspace, so offer them as restore sources if the
	// cluster is in the same namespace.
	target := backupTarget{keyspaceName: k.Name}
	hostCluster := backupTarget{}
	if cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace) == k.Namespace {
		hostCluster.clusterName = k.Spec.ClusterRef.Name
	}
	from, err := s.findRestoreSource(ctx, o, target, hostCluster)
	if err != nil {
		return err
	}
	ready := advice.FindCondition(k.Status.Conditions, v1alpha1.ConditionReady)
	if sourceTarget := from.backupOrigin; sourceTarget != target && sourceTarget != hostCluster && !o.allowForeignCluster {
		return fmt.Errorf("the source contains data of %s, not of %s; to use it anyway, add --allow-foreign-cluster", sourceTarget, target)
	}
	restores, err := kubeapi.Restores.List(ctx, s.kubeClient, s.namespace, "")
	f := &advice.ObservedCluster{
		Restores: slices.DeleteFunc(restores, func(r v1alpha1.MetaStoreRestore) bool { return r.Spec.KeyspaceName != k.Name }),
	}
	f.OperatorDeployments, f.IsOperatorListComplete = s.listOperatorDeployments(ctx)
	if err := cmp.Or(err, s.checkCanRestore(f)); err != nil {
		return err
	}
	nothingToSave := ready.Reason == v1alpha1.ReasonKeyspaceCorrupt || ready.Reason == v1alpha1.ReasonAwaitingRestore
	backUpFirst := o.backupFirst && !nothingToSave
	if ready.Status != metav1.ConditionTrue && ready.Reason != v1alpha1.ReasonKeyspaceFull && !nothingToSave {
		return fmt.Errorf("keyspace %s cannot be restored now: %s; see: %s", k.Name,
			cmp.Or(ready.Message, "the operator has not reported its status yet"),
			s.formatKubectlCommand(s.namespace, "describe", "metastorekeyspace", k.Name))
	}
	s.logf("Keyspace %s will be restored from %s. %s", k.Name, from.description, preRestoreBackupNotice(backUpFirst))
	if err := s.promptForConfirmation(ctx, o.skipConfirmation, k.Name); err != nil {
		return err
	}
	if backUpFirst {
		if err := s.createBackup(ctx, waitFlags{shouldWait: true, timeout: o.timeout}, target, from.backupSettings); err != nil {
			return fmt.Errorf("%w; the restore was not requested; pass --backup-first=false to skip this backup", err)
		}
	}
	return s.createRestore(ctx, o.waitFlags, target, v1alpha1.MetaStoreRestoreSpec{
		Mode: v1alpha1.RestoreKeyspace, KeyspaceName: k.Name, ConfirmKeyspaceName: k.Name, Source: &from.RestoreSource,
		Until: from.recoveryPoint,
	})
}

func preRestoreBackupNotice(backedUp bool) string {
	if backedUp {
		return "The current data will be backed up first."
	}
	return "The current data will be discarded without a backup."
}

// checkCanRestore rejects a restore that cannot start now. Such a restore would stay pending, and could start
// later when nobody expects it.
func (s *cliSession) checkCanRestore(f *advice.ObservedCluster) error {
	switch r := f.RunningRestore(); {
	case f.IsOperatorDown():
		return errors.New("the operator is not running, so the restore would not start; start the operator first")
	case r != nil:
		return fmt.Errorf("restore %s is still in progress; see: %s", r.Name,
			s.formatKubectlCommand(s.namespace, "describe", "metastorerestore", r.Name))
	case f.Cluster == nil:
		return nil
	case f.Cluster.Spec.Paused || f.Cluster.Spec.Hibernated:
		return fmt.Errorf("the cluster is paused or hibernated; resume it first: %s",
			s.formatKubectlCommand(s.namespace, "metastore", "resume", f.Cluster.Name, "--wait=false"))
	}
	return nil
}

// createRestore creates a MetaStoreRestore, and waits until it is complete and the cluster is Ready.
func (s *cliSession) createRestore(ctx context.Context, w waitFlags, target backupTarget, spec v1alpha1.MetaStoreRestoreSpec) error {
	r := &v1alpha1.MetaStoreRestore{Spec: spec}
	r.TypeMeta, r.ObjectMeta = s.newObjectMeta(v1alpha1.KindMetaStoreRestore, target.name())
	r, err := kubeapi.Restores.Create(ctx, s.kubeClient, r)
	if err != nil {
		return err
	}
	name := r.Name
	if !w.shouldWait {
		return printResult(s.Out, "Restore %s was requested.", name)
	}
	s.logf("Created MetaStoreRestore %s.", name)
	err = s.waitForCondition(ctx, w, waitTarget{
		displayName: "restore " + name, inspectCommand: s.formatKubectlCommand(s.namespace, "describe", "metastorerestore", name),
		conditionType: v1alpha1.ConditionComplete,
		readConditions: func(ctx context.Context) (_ []metav1.Condition, err error) {
			if r, err = kubeapi.Restores.Get(ctx, s.kubeClient, s.namespace, name); err != nil {
				return nil, err
			}
			return r.Status.Conditions, nil
		},
	})
	if f := (*operationFailedError)(nil); errors.As(err, &f) && f.Reason == v1alpha1.ReasonCommandWrongCluster {
		return fmt.Errorf("%w; to use this data anyway, add --allow-foreign-cluster", err)
	}
	if err != nil {
		return withDescribeHint(err, s.formatKubectlCommand(s.namespace, "describe", "metastorerestore", name))
	}
	if err := printResult(s.Out, "Restore %s is complete: %s.", name,
		advice.FindCondition(r.Status.Conditions, v1alpha1.ConditionComplete).Message); err != nil || target.clusterName == "" {
		return err
	}
	return s.waitForCluster(ctx, w, target.clusterName)
}
