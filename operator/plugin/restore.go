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

const restoreLong = `Restore a cluster or one keyspace from a backup or to a point in time, replacing its data.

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
	keyspace, backup, schedule, until string
	revision                          int64
	allowForeign, backupFirst, yes    bool
}

func (s *session) restoreCommand() *cobra.Command {
	var o restoreFlags
	cmd := s.command("restore", "Restore a cluster or a keyspace from a backup or to a point in time", func(ctx context.Context, name string) error {
		if o.keyspace != "" {
			return s.restoreKeyspace(ctx, name, &o)
		}
		return s.restoreCluster(ctx, name, &o)
	})
	cmd.Long, cmd.Example = restoreLong, restoreExample
	fs := cmd.Flags()
	fs.StringVar(&o.keyspace, "keyspace", "", "Restore only this MetaStoreKeyspace.")
	fs.StringVar(&o.backup, "backup", "", "MetaStoreBackup to restore.")
	fs.StringVar(&o.schedule, "schedule", "", "MetaStoreBackupSchedule whose change archive to restore from. By default, all "+
		"archived changes are replayed.")
	fs.StringVar(&o.until, "until", "", "With --schedule: target time, including the time zone, such as 2026-03-01T14:02:00+01:00.")
	fs.Int64Var(&o.revision, "until-revision", 0, "With --schedule: target revision. Combined with --until, selects the last "+
		"occurrence of this revision at or before that time.")
	fs.BoolVar(&o.allowForeign, "allow-foreign-cluster", false, "Allow data from another cluster or keyspace, or from this cluster before an earlier restore.")
	fs.BoolVar(&o.backupFirst, "backup-first", true, "Back up the current data first, unless it is lost or corrupt.")
	fs.BoolVarP(&o.yes, "yes", "y", false, "Do not ask for confirmation before replacing the current data.")
	o.register(fs)
	cmd.MarkFlagsMutuallyExclusive("backup", "schedule")
	cmd.MarkFlagsMutuallyExclusive("backup", "until")
	cmd.MarkFlagsMutuallyExclusive("backup", "until-revision")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		until, ok := toRFC3339(o.until)
		if o.until != "" && !ok {
			return fmt.Errorf("--until is %q; it must be a time with a time zone, such as 2026-03-01T14:02:00+01:00 or '2026-03-01 13:02:00 UTC'", o.until)
		}
		o.until = until
		if fs.Changed("until-revision") && o.revision < 1 {
			return fmt.Errorf("--until-revision is %d; it must be at least 1", o.revision)
		}
		return nil
	}
	return cmd
}

func (s *session) restoreCluster(ctx context.Context, name string, o *restoreFlags) error {
	f, err := s.observe(ctx, name)
	if err != nil {
		return err
	}
	c, target := f.Cluster, backupTarget{cluster: f.Cluster.Name}
	from, err := s.findSource(ctx, o, target)
	if err != nil {
		return err
	}
	if err := s.checkCanRestore(f); err != nil {
		return err
	}
	revisionsAhead := c.Status.Revision // upper bound on how far the cluster is ahead of the source
	if b := from.backup; b != nil {
		if f.IsForeign(b) && !o.allowForeign {
			return fmt.Errorf("backup %s is from another cluster, or from this cluster before a restore; to use it anyway, add --allow-foreign-cluster", b.Name)
		}
		revisionsAhead -= b.Status.Manifest.Revision
	}
	spec := v1alpha1.MetaStoreRestoreSpec{
		Mode: v1alpha1.RestoreInPlace, ClusterName: c.Name, ConfirmClusterName: c.Name, Source: &from.RestoreSource, Until: from.until,
		AllowForeignCluster: &o.allowForeign, RevisionBump: new(min(v1alpha1.DefaultRevisionBump+max(revisionsAhead, 0), maxRevisionBump)),
	}
	corrupt := slices.ContainsFunc(c.Status.Alarms, func(a v1alpha1.AlarmStatus) bool { return a.Type == v1alpha1.AlarmCorrupt })
	backUpFirst := o.backupFirst && !corrupt && !f.AllMembersLost()
	if backUpFirst && f.Condition(v1alpha1.ConditionAvailable).Status != metav1.ConditionTrue {
		return fmt.Errorf("the cluster has no quorum, so its current data cannot be backed up, but members may still have it; see "+
			"%s, or discard it with --backup-first=false",
			s.commandLine(s.namespace, "metastore", "status", c.Name))
	}
	if backUpFirst {
		spec.PreRestoreBackup = &from.settings.Destination
	}
	if !o.backupFirst && f.Condition(v1alpha1.ConditionAvailable).Status == metav1.ConditionTrue {
		s.logf("Warning: %s has quorum and still has its data. This restore discards that data.", c.Name)
	}
	s.logf("All members of %s will be stopped, and all its keyspaces will be restored from %s. %s", c.Name, from.description, preRestoreBackupNotice(backUpFirst))
	if err := s.confirm(ctx, o.yes, c.Name); err != nil {
		return err
	}
	return s.restore(ctx, o.waitFlags, target, spec)
}

func (s *session) restoreKeyspace(ctx context.Context, cluster string, o *restoreFlags) error {
	k, err := s.findKeyspace(ctx, cluster, o.keyspace)
	if err != nil {
		return err
	}
	// hostCluster is set if the keyspace's cluster is in this namespace. The cluster's backups also contain
	// the keyspace.
	target, hostCluster := backupTarget{keyspace: k.Name}, backupTarget{}
	if cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace) == k.Namespace {
		hostCluster.cluster = k.Spec.ClusterRef.Name
	}
	from, err := s.findSource(ctx, o, target, hostCluster)
	if err != nil {
		return err
	}
	ready := advice.Condition(k.Status.Conditions, v1alpha1.ConditionReady)
	if sourceTarget := from.target; sourceTarget != target && sourceTarget != hostCluster && !o.allowForeign {
		return fmt.Errorf("the source contains data of %s, not of %s; to use it anyway, add --allow-foreign-cluster", sourceTarget, target)
	}
	restores, err := kubeapi.Restores.List(ctx, s.api, s.namespace, "")
	f := &advice.Facts{Restores: slices.DeleteFunc(restores, func(r v1alpha1.MetaStoreRestore) bool { return r.Spec.KeyspaceName != k.Name })}
	f.Operators, f.OperatorsKnown = s.operators(ctx)
	if err := cmp.Or(err, s.checkCanRestore(f)); err != nil {
		return err
	}
	nothingToSave := ready.Reason == v1alpha1.ReasonKeyspaceCorrupt || ready.Reason == v1alpha1.ReasonAwaitingRestore
	backUpFirst := o.backupFirst && !nothingToSave
	if ready.Status != metav1.ConditionTrue && ready.Reason != v1alpha1.ReasonKeyspaceFull && !nothingToSave {
		return fmt.Errorf("keyspace %s cannot be restored now: %s; see: %s", k.Name, cmp.Or(ready.Message, "the operator has not reported its status yet"),
			s.commandLine(s.namespace, "describe", "metastorekeyspace", k.Name))
	}
	s.logf("Keyspace %s will be restored from %s. %s", k.Name, from.description, preRestoreBackupNotice(backUpFirst))
	if err := s.confirm(ctx, o.yes, k.Name); err != nil {
		return err
	}
	if backUpFirst {
		if err := s.backUp(ctx, waitFlags{wait: true, timeout: o.timeout}, target, from.settings); err != nil {
			return fmt.Errorf("%w; the restore was not requested; pass --backup-first=false to skip this backup", err)
		}
	}
	return s.restore(ctx, o.waitFlags, target, v1alpha1.MetaStoreRestoreSpec{
		Mode: v1alpha1.RestoreKeyspace, KeyspaceName: k.Name, ConfirmKeyspaceName: k.Name, Source: &from.RestoreSource, Until: from.until,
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
func (s *session) checkCanRestore(f *advice.Facts) error {
	switch r := f.RunningRestore(); {
	case f.OperatorDown():
		return errors.New("the operator is not running, so the restore would not start; start the operator first (see kubectl metastore status)")
	case r != nil:
		return fmt.Errorf("restore %s is still in progress; see: %s", r.Name, s.commandLine(s.namespace, "describe", "metastorerestore", r.Name))
	case f.Cluster != nil && (f.Cluster.Spec.Paused || f.Cluster.Spec.Hibernated):
		return fmt.Errorf("the cluster is paused or hibernated; resume it first: %s", s.commandLine(s.namespace, "metastore", "resume", f.Cluster.Name, "--wait=false"))
	}
	return nil
}

// restore creates a MetaStoreRestore, and waits until it is complete and the cluster is Ready.
func (s *session) restore(ctx context.Context, w waitFlags, target backupTarget, spec v1alpha1.MetaStoreRestoreSpec) error {
	r := &v1alpha1.MetaStoreRestore{Spec: spec}
	r.TypeMeta, r.ObjectMeta = s.newObjectMeta(v1alpha1.KindMetaStoreRestore, target.name())
	r, err := kubeapi.Restores.Create(ctx, s.api, r)
	if err != nil {
		return err
	}
	name := r.Name
	if !w.wait {
		return printResult(s.Out, "Restore %s was requested.", name)
	}
	s.logf("Created MetaStoreRestore %s.", name)
	err = s.waitFor(ctx, w, waitTarget{
		name: "restore " + name, inspectCommand: s.commandLine(s.namespace, "describe", "metastorerestore", name), conditionType: v1alpha1.ConditionComplete,
		readConditions: func(ctx context.Context) (_ []metav1.Condition, err error) {
			if r, err = kubeapi.Restores.Get(ctx, s.api, s.namespace, name); err != nil {
				return nil, err
			}
			return r.Status.Conditions, nil
		},
	})
	if f := (*failedError)(nil); errors.As(err, &f) && f.Reason == "WrongCluster" {
		return fmt.Errorf("%w; to use this data anyway, add --allow-foreign-cluster", err)
	}
	if err != nil {
		return withDescribeHint(err, s.commandLine(s.namespace, "describe", "metastorerestore", name))
	}
	if err := printResult(s.Out, "Restore %s is complete: %s.", name, advice.Condition(r.Status.Conditions, v1alpha1.ConditionComplete).Message); err != nil || target.cluster == "" {
		return err
	}
	return s.waitForCluster(ctx, w, target.cluster)
}
