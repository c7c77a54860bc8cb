package plugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
	"metastore.io/metastore/operator/plugin/kubeapi"
)

// restoreSource is the backup or change archive that a restore reads from.
type restoreSource struct {
	v1alpha1.RestoreSource
	recoveryPoint *v1alpha1.RestoreUntil
	// description names the source in the confirmation prompt.
	description    string
	backupOrigin   backupTarget
	backupSettings v1alpha1.BackupSettings
	// backup is nil if the source is a schedule's change archive.
	backup *v1alpha1.MetaStoreBackup
}

// findRestoreSource returns the backup or change archive that the flags select. If the flags select none, it
// prints the available backups and archives of target and of the additional targets in others, and returns an
// error.
func (s *cliSession) findRestoreSource(
	ctx context.Context, o *restoreFlags, target backupTarget, others ...backupTarget,
) (*restoreSource, error) {
	switch {
	case o.backupName != "":
		return s.restoreSourceFromBackup(ctx, target, o.backupName)
	case o.scheduleName != "":
		return s.restoreSourceFromSchedule(ctx, target, o)
	}
	return nil, s.printRestoreSources(ctx, target, others)
}

// checkRestoreSourceScope refuses to restore a whole cluster from a backup of a single keyspace.
func checkRestoreSourceScope(target backupTarget, spec *v1alpha1.MetaStoreBackupSpec, source string) error {
	if sourceTarget := backupTargetFromSpec(spec); target.clusterName != "" && sourceTarget.keyspaceName != "" {
		return fmt.Errorf("%s contains only %s; add --keyspace=%s", source, sourceTarget, sourceTarget.keyspaceName)
	}
	return nil
}

func (s *cliSession) restoreSourceFromBackup(ctx context.Context, target backupTarget, name string) (*restoreSource, error) {
	b, err := kubeapi.Backups.Get(ctx, s.kubeClient, s.namespace, name)
	if err != nil {
		return nil, fmt.Errorf("%w; omit --backup to list the available sources", err)
	}
	if len((&advice.ObservedCluster{Backups: []v1alpha1.MetaStoreBackup{*b}}).CompleteBackups()) == 0 {
		return nil, fmt.Errorf("backup %s is incomplete or being deleted; omit --backup to list the available sources", name)
	}
	createdAt := b.Status.Manifest.CreatedAt.Time
	return &restoreSource{
		RestoreSource: v1alpha1.RestoreSource{BackupRef: &v1alpha1.BackupRef{Name: name}},
		backupOrigin:  backupTargetFromSpec(&b.Spec), backupSettings: b.Spec.BackupSettings, backup: b,
		description: fmt.Sprintf("backup %s of %s, taken at %s (%s)", name, backupTargetFromSpec(&b.Spec),
			createdAt.UTC().Format(time.RFC3339), formatRelativeTime(createdAt)),
	}, checkRestoreSourceScope(target, &b.Spec, "backup "+name)
}

func (s *cliSession) restoreSourceFromSchedule(ctx context.Context, target backupTarget, o *restoreFlags) (*restoreSource, error) {
	schedule, err := kubeapi.Schedules.Get(ctx, s.kubeClient, s.namespace, o.scheduleName)
	if err != nil {
		return nil, fmt.Errorf("%w; omit --schedule to list the available sources", err)
	}
	if schedule.Spec.Changes == nil {
		return nil, fmt.Errorf("schedule %s has no change archive; select one of its backups with --backup", o.scheduleName)
	}
	template := &schedule.Spec.Template.Spec
	from := &restoreSource{
		RestoreSource: v1alpha1.RestoreSource{ScheduleRef: &v1alpha1.ScheduleRef{Name: o.scheduleName}},
		backupOrigin:  backupTargetFromSpec(template), backupSettings: template.BackupSettings,
	}
	recoveryPoint := cmp.Or(o.untilTime, "the latest recovery point")
	switch {
	case o.untilRevision > 0:
		from.recoveryPoint = &v1alpha1.RestoreUntil{
			Time: o.untilTime, Revision: &o.untilRevision,
		}
		recoveryPoint = fmt.Sprint("revision ", o.untilRevision)
		if o.untilTime != "" {
			recoveryPoint += ", not later than " + o.untilTime
		}
	case o.untilTime != "":
		from.recoveryPoint = &v1alpha1.RestoreUntil{Time: o.untilTime}
	}
	from.description = fmt.Sprintf("the change archive of %s at %s", backupTargetFromSpec(template), recoveryPoint)
	return from, checkRestoreSourceScope(target, template, "schedule "+o.scheduleName)
}

// printRestoreSources prints the available restore sources, and returns an error that asks the user to select one.
func (s *cliSession) printRestoreSources(ctx context.Context, target backupTarget, others []backupTarget) error {
	backups, schedules, err := s.listBackups(ctx, append(others, target)...)
	if err != nil {
		return err
	}
	t := textTable{{"SOURCE", "TIME", "REVISION"}}
	for _, schedule := range schedules {
		if c := schedule.Status.Changes; c != nil && c.From != nil && c.Until != nil {
			t.addRow("--schedule="+schedule.Name,
				c.From.UTC().Format(time.RFC3339)+" to "+c.Until.UTC().Format(time.RFC3339), fmt.Sprint("up to ", c.Revision))
		}
	}
	for _, b := range (&advice.ObservedCluster{Backups: backups}).CompleteBackups() {
		createdAt := b.Status.Manifest.CreatedAt.Time
		t.addRow("--backup="+b.Name, fmt.Sprintf("%s (%s)", createdAt.UTC().Format(time.RFC3339), formatRelativeTime(createdAt)),
			fmt.Sprint(b.Status.Manifest.Revision))
	}
	if len(t) == 1 {
		return fmt.Errorf("%s has no complete backup in namespace %s; select another backup with --backup, or create a "+
			"MetaStoreRestore that refers to a backup artifact", target, s.namespace)
	}
	return errors.Join(t.print(s.Out), errors.New("nothing was changed; run the command again with one of these sources"))
}
