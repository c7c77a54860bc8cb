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

const restoreLong = `Replace the data of a cluster, or of one keyspace, by those of a backup or of an earlier moment.
A cluster stops for that. A keyspace goes on serving. Without --backup and --schedule, the
command lists what can be restored.

Unless the present data are lost or corrupt, they are backed up first. That backup goes to the
same destination as the one that is restored.`

const restoreExample = `  kubectl metastore restore store --backup=nightly-1
  kubectl metastore restore store --schedule=nightly --until=2026-03-01T14:02:00+01:00
  kubectl metastore restore --keyspace=blue --backup=blue-1`

// maxRevisionBump is the most that a MetaStoreRestore allows.
const maxRevisionBump = 1_000_000_000_000

type restoreFlags struct {
	waiting
	keyspace, backup, schedule, until string
	revision                          int64
	foreign, backupFirst, yes         bool
}

func (s *session) restoreCommand() *cobra.Command {
	var o restoreFlags
	cmd := s.command("restore", "Bring a cluster or a keyspace back to a backup or to a moment", func(ctx context.Context, name string) error {
		if o.keyspace != "" {
			return s.restoreKeyspace(ctx, name, &o)
		}
		return s.restoreCluster(ctx, name, &o)
	})
	cmd.Long, cmd.Example = restoreLong, restoreExample
	fs := cmd.Flags()
	fs.StringVar(&o.keyspace, "keyspace", "", "Restore this MetaStoreKeyspace alone.")
	fs.StringVar(&o.backup, "backup", "", "The MetaStoreBackup to restore.")
	fs.StringVar(&o.schedule, "schedule", "", "The MetaStoreBackupSchedule whose stored changes are restored. By default, all of them are.")
	fs.StringVar(&o.until, "until", "", "With --schedule: the time to go back to, with its zone, such as 2026-03-01T14:02:00+01:00.")
	fs.Int64Var(&o.revision, "until-revision", 0, "With --schedule: the revision to go back to. With --until, the last point with this revision that is not later.")
	fs.BoolVar(&o.foreign, "allow-foreign-cluster", false, "Allow data of another cluster or keyspace, or of this cluster before an earlier restore.")
	fs.BoolVar(&o.backupFirst, "backup-first", true, "Back up the present data first, unless they are lost or corrupt.")
	fs.BoolVarP(&o.yes, "yes", "y", false, "Do not ask before the present data are given up.")
	o.register(fs)
	cmd.MarkFlagsMutuallyExclusive("backup", "schedule")
	cmd.MarkFlagsMutuallyExclusive("backup", "until")
	cmd.MarkFlagsMutuallyExclusive("backup", "until-revision")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		until, ok := toRFC3339(o.until)
		if o.until != "" && !ok {
			return fmt.Errorf("--until is %q; allowed is a time with its zone, such as 2026-03-01T14:02:00+01:00 or '2026-03-01 13:02:00 UTC'", o.until)
		}
		o.until = until
		if fs.Changed("until-revision") && o.revision < 1 {
			return fmt.Errorf("--until-revision is %d; allowed is 1 or more", o.revision)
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
	c, of := f.Cluster, subject{cluster: f.Cluster.Name}
	from, err := s.findSource(ctx, o, of)
	if err != nil {
		return err
	}
	if err := s.checkIdle(f); err != nil {
		return err
	}
	lead := c.Status.Revision // how far the cluster is ahead of the source, at most
	if b := from.backup; b != nil {
		if f.IsForeign(b) && !o.foreign {
			return fmt.Errorf("the backup %s is of another cluster, or of this one before a restore; if you mean it, add --allow-foreign-cluster", b.Name)
		}
		lead -= b.Status.Manifest.Revision
	}
	spec := v1alpha1.MetaStoreRestoreSpec{
		Mode: v1alpha1.RestoreInPlace, ClusterName: c.Name, ConfirmClusterName: c.Name, Source: &from.RestoreSource, Until: from.until,
		AllowForeignCluster: &o.foreign, RevisionBump: new(min(v1alpha1.DefaultRevisionBump+max(lead, 0), maxRevisionBump)),
	}
	corrupt := slices.ContainsFunc(c.Status.Alarms, func(a v1alpha1.AlarmStatus) bool { return a.Type == v1alpha1.AlarmCorrupt })
	keep := o.backupFirst && !corrupt && !f.AllLost()
	if keep && f.Condition(v1alpha1.ConditionAvailable).Status != metav1.ConditionTrue {
		return fmt.Errorf("no quorum serves, so the present data cannot be backed up, and members may still have them; see %s, or give them up with --backup-first=false",
			s.commandLine(s.namespace, "metastore", "status", c.Name))
	}
	if keep {
		spec.PreRestoreBackup = &from.settings.Destination
	}
	if !o.backupFirst && f.Condition(v1alpha1.ConditionAvailable).Status == metav1.ConditionTrue {
		s.say("Warning: %s has a quorum and still has its data. This restore gives them up.", c.Name)
	}
	s.say("All members of %s stop, and all its keyspaces get the data of %s. %s", c.Name, from.text, fateOfData(keep))
	if err := s.confirm(ctx, o.yes, c.Name); err != nil {
		return err
	}
	return s.restore(ctx, o.waiting, of, spec)
}

func (s *session) restoreKeyspace(ctx context.Context, cluster string, o *restoreFlags) error {
	k, err := s.findKeyspace(ctx, cluster, o.keyspace)
	if err != nil {
		return err
	}
	// holder is the cluster whose backups have the keyspace, too, if they are in this namespace.
	of, holder := subject{keyspace: k.Name}, subject{}
	if cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace) == k.Namespace {
		holder.cluster = k.Spec.ClusterRef.Name
	}
	from, err := s.findSource(ctx, o, of, holder)
	if err != nil {
		return err
	}
	ready := advice.Condition(k.Status.Conditions, v1alpha1.ConditionReady)
	if has := from.subject; has != of && has != holder && !o.foreign {
		return fmt.Errorf("these are the data of %s, not of %s; if you mean them, add --allow-foreign-cluster", has, of)
	}
	restores, err := kubeapi.Restores.List(ctx, s.api, s.namespace, "")
	f := &advice.Facts{Restores: slices.DeleteFunc(restores, func(r v1alpha1.MetaStoreRestore) bool { return r.Spec.KeyspaceName != k.Name })}
	f.Operators, f.OperatorsKnown = s.operators(ctx)
	if err := cmp.Or(err, s.checkIdle(f)); err != nil {
		return err
	}
	nothingToSave := ready.Reason == v1alpha1.ReasonKeyspaceCorrupt || ready.Reason == v1alpha1.ReasonAwaitingRestore
	keep := o.backupFirst && !nothingToSave
	if ready.Status != metav1.ConditionTrue && ready.Reason != v1alpha1.ReasonKeyspaceFull && !nothingToSave {
		return fmt.Errorf("the keyspace %s cannot be restored now: %s; see: %s", k.Name, cmp.Or(ready.Message, "the operator has not reported it yet"),
			s.commandLine(s.namespace, "describe", "metastorekeyspace", k.Name))
	}
	s.say("The keyspace %s gets the data of %s. %s", k.Name, from.text, fateOfData(keep))
	if err := s.confirm(ctx, o.yes, k.Name); err != nil {
		return err
	}
	if keep {
		if err := s.backUp(ctx, waiting{wait: true, timeout: o.timeout}, of, from.settings); err != nil {
			return fmt.Errorf("%w; the restore was not requested, and --backup-first=false leaves this backup out", err)
		}
	}
	return s.restore(ctx, o.waiting, of, v1alpha1.MetaStoreRestoreSpec{
		Mode: v1alpha1.RestoreKeyspace, KeyspaceName: k.Name, ConfirmKeyspaceName: k.Name, Source: &from.RestoreSource, Until: from.until,
	})
}

func fateOfData(backedUp bool) string {
	if backedUp {
		return "The present data are backed up first."
	}
	return "The present data are given up without a backup."
}

// checkIdle refuses a restore that would wait, and might begin when nobody expects it.
func (s *session) checkIdle(f *advice.Facts) error {
	switch r := f.RunningRestore(); {
	case f.LacksOperator():
		return errors.New("no operator runs, so nothing would happen now; start it first, as kubectl metastore status says")
	case r != nil:
		return fmt.Errorf("the restore %s has not ended; see: %s", r.Name, s.commandLine(s.namespace, "describe", "metastorerestore", r.Name))
	case f.Cluster != nil && (f.Cluster.Spec.Paused || f.Cluster.Spec.Hibernated):
		return fmt.Errorf("the cluster is paused or hibernated; let it go on first: %s", s.commandLine(s.namespace, "metastore", "resume", f.Cluster.Name, "--wait=false"))
	}
	return nil
}

// restore makes a MetaStoreRestore, and waits until it is complete and the cluster is Ready.
func (s *session) restore(ctx context.Context, w waiting, of subject, spec v1alpha1.MetaStoreRestoreSpec) error {
	r := &v1alpha1.MetaStoreRestore{Spec: spec}
	r.TypeMeta, r.ObjectMeta = s.newObject(v1alpha1.KindMetaStoreRestore, of.name())
	r, err := kubeapi.Restores.Create(ctx, s.api, r)
	if err != nil {
		return err
	}
	name := r.Name
	if !w.wait {
		return write(s.Out, "The restore %s was requested.", name)
	}
	s.say("The MetaStoreRestore is called %s.", name)
	err = s.await(ctx, w, awaited{
		name: "the restore " + name, look: s.commandLine(s.namespace, "describe", "metastorerestore", name), goal: v1alpha1.ConditionComplete,
		read: func(ctx context.Context) (_ []metav1.Condition, err error) {
			if r, err = kubeapi.Restores.Get(ctx, s.api, s.namespace, name); err != nil {
				return nil, err
			}
			return r.Status.Conditions, nil
		},
	})
	if f := (*failure)(nil); errors.As(err, &f) && f.Reason == "WrongCluster" {
		return fmt.Errorf("%w; if you mean these data, add --allow-foreign-cluster", err)
	}
	if err != nil {
		return withEvents(err, s.commandLine(s.namespace, "describe", "metastorerestore", name))
	}
	if err := write(s.Out, "The restore %s is complete: %s.", name, advice.Condition(r.Status.Conditions, v1alpha1.ConditionComplete).Message); err != nil || of.cluster == "" {
		return err
	}
	return s.awaitCluster(ctx, w, of.cluster)
}
