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
	until *v1alpha1.RestoreUntil
	// description names the source in the confirmation prompt.
	description string
	target      backupTarget
	settings    v1alpha1.BackupSettings
	// backup is nil if the source is a schedule's change archive.
	backup *v1alpha1.MetaStoreBackup
}

// findSource returns the source that the flags select. If they select none, it lists the sources available
// for target and others, and returns an error.
func (s *session) findSource(ctx context.Context, o *restoreFlags, target backupTarget, others ...backupTarget) (*restoreSource, error) {
	switch {
	case o.backup != "":
		return s.backupSource(ctx, target, o.backup)
	case o.schedule != "":
		return s.scheduleSource(ctx, target, o)
	}
	return nil, s.listSources(ctx, target, others)
}

// checkRestoreSourceScope refuses to restore a whole cluster from a backup of a single keyspace.
func checkSourceScope(target backupTarget, spec *v1alpha1.MetaStoreBackupSpec, source string) error {
	if sourceTarget := targetFromSpec(spec); target.cluster != "" && sourceTarget.keyspace != "" {
		return fmt.Errorf("%s contains only %s; add --keyspace=%s", source, sourceTarget, sourceTarget.keyspace)
	}
	return nil
}

func (s *session) backupSource(ctx context.Context, target backupTarget, name string) (*restoreSource, error) {
	b, err := kubeapi.Backups.Get(ctx, s.api, s.namespace, name)
	if err != nil {
		return nil, fmt.Errorf("%w; omit --backup to list the available sources", err)
	}
	if len((&advice.Facts{Backups: []v1alpha1.MetaStoreBackup{*b}}).CompleteBackups()) == 0 {
		return nil, fmt.Errorf("backup %s is incomplete or being deleted; omit --backup to list the available sources", name)
	}
	createdAt := b.Status.Manifest.CreatedAt.Time
	return &restoreSource{
		RestoreSource: v1alpha1.RestoreSource{BackupRef: &v1alpha1.BackupRef{Name: name}}, target: targetFromSpec(&b.Spec), settings: b.Spec.BackupSettings, backup: b,
		description: fmt.Sprintf("backup %s of %s, taken at %s (%s)", name, targetFromSpec(&b.Spec), createdAt.UTC().Format(time.RFC3339), relativeTime(createdAt)),
	}, checkSourceScope(target, &b.Spec, "backup "+name)
}

func (s *session) scheduleSource(ctx context.Context, target backupTarget, o *restoreFlags) (*restoreSource, error) {
	schedule, err := kubeapi.Schedules.Get(ctx, s.api, s.namespace, o.schedule)
	if err != nil {
		return nil, fmt.Errorf("%w; omit --schedule to list the available sources", err)
	}
	if schedule.Spec.Changes == nil {
		return nil, fmt.Errorf("schedule %s has no change archive; select one of its backups with --backup", o.schedule)
	}
	template := &schedule.Spec.Template.Spec
	from := &restoreSource{RestoreSource: v1alpha1.RestoreSource{ScheduleRef: &v1alpha1.ScheduleRef{Name: o.schedule}}, target: targetFromSpec(template), settings: template.BackupSettings}
	recoveryPoint := cmp.Or(o.until, "the latest recovery point")
	switch {
	case o.revision > 0:
		from.until, recoveryPoint = &v1alpha1.RestoreUntil{Time: o.until, Revision: &o.revision}, fmt.Sprint("revision ", o.revision)
		if o.until != "" {
			recoveryPoint += ", not later than " + o.until
		}
	case o.until != "":
		from.until = &v1alpha1.RestoreUntil{Time: o.until}
	}
	from.description = fmt.Sprintf("the change archive of %s at %s", targetFromSpec(template), recoveryPoint)
	return from, checkSourceScope(target, template, "schedule "+o.schedule)
}

// listSources prints the available restore sources, and returns an error that asks the user to select one.
func (s *session) listSources(ctx context.Context, target backupTarget, others []backupTarget) error {
	backups, schedules, err := s.listBackups(ctx, append(others, target)...)
	if err != nil {
		return err
	}
	t := table{{"SOURCE", "TIME", "REVISION"}}
	for _, schedule := range schedules {
		if c := schedule.Status.Changes; c != nil && c.From != nil && c.Until != nil {
			t.add("--schedule="+schedule.Name, c.From.UTC().Format(time.RFC3339)+" to "+c.Until.UTC().Format(time.RFC3339), fmt.Sprint("up to ", c.Revision))
		}
	}
	for _, b := range (&advice.Facts{Backups: backups}).CompleteBackups() {
		createdAt := b.Status.Manifest.CreatedAt.Time
		t.add("--backup="+b.Name, fmt.Sprintf("%s (%s)", createdAt.UTC().Format(time.RFC3339), relativeTime(createdAt)), fmt.Sprint(b.Status.Manifest.Revision))
	}
	if len(t) == 1 {
		return fmt.Errorf("%s has no complete backup in namespace %s; select another backup with --backup, or create a "+
			"MetaStoreRestore that refers to a backup artifact", target, s.namespace)
	}
	return errors.Join(t.print(s.Out), errors.New("nothing was changed; run the command again with one of these sources"))
}
