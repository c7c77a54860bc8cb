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
type source struct {
	v1alpha1.RestoreSource
	until *v1alpha1.RestoreUntil
	// description names the source in the confirmation prompt.
	text     string
	subject  subject
	settings v1alpha1.BackupSettings
	// backup is nil if the source is a schedule's change archive.
	backup *v1alpha1.MetaStoreBackup
}

// findSource returns the source that the flags select. If they select none, it lists the sources available
// for target and others, and returns an error.
func (s *session) findSource(ctx context.Context, o *restoreFlags, of subject, others ...subject) (*source, error) {
	switch {
	case o.backup != "":
		return s.backupSource(ctx, of, o.backup)
	case o.schedule != "":
		return s.scheduleSource(ctx, of, o)
	}
	return nil, s.listSources(ctx, of, others)
}

// checkSourceScope refuses to restore a whole cluster from a backup of a single keyspace.
func checkSubject(of subject, spec *v1alpha1.MetaStoreBackupSpec, source string) error {
	if has := subjectOf(spec); of.cluster != "" && has.keyspace != "" {
		return fmt.Errorf("%s contains only %s; add --keyspace=%s", source, has, has.keyspace)
	}
	return nil
}

func (s *session) backupSource(ctx context.Context, of subject, name string) (*source, error) {
	b, err := kubeapi.Backups.Get(ctx, s.api, s.namespace, name)
	if err != nil {
		return nil, fmt.Errorf("%w; omit --backup to list the available sources", err)
	}
	if len((&advice.Facts{Backups: []v1alpha1.MetaStoreBackup{*b}}).CompleteBackups()) == 0 {
		return nil, fmt.Errorf("backup %s is incomplete or being deleted; omit --backup to list the available sources", name)
	}
	made := b.Status.Manifest.CreatedAt.Time
	return &source{
		RestoreSource: v1alpha1.RestoreSource{BackupRef: &v1alpha1.BackupRef{Name: name}}, subject: subjectOf(&b.Spec), settings: b.Spec.BackupSettings, backup: b,
		text: fmt.Sprintf("backup %s of %s, taken at %s (%s)", name, subjectOf(&b.Spec), made.UTC().Format(time.RFC3339), when(made)),
	}, checkSubject(of, &b.Spec, "backup "+name)
}

func (s *session) scheduleSource(ctx context.Context, of subject, o *restoreFlags) (*source, error) {
	schedule, err := kubeapi.Schedules.Get(ctx, s.api, s.namespace, o.schedule)
	if err != nil {
		return nil, fmt.Errorf("%w; omit --schedule to list the available sources", err)
	}
	if schedule.Spec.Changes == nil {
		return nil, fmt.Errorf("schedule %s has no change archive; select one of its backups with --backup", o.schedule)
	}
	template := &schedule.Spec.Template.Spec
	from := &source{RestoreSource: v1alpha1.RestoreSource{ScheduleRef: &v1alpha1.ScheduleRef{Name: o.schedule}}, subject: subjectOf(template), settings: template.BackupSettings}
	moment := cmp.Or(o.until, "the latest recovery point")
	switch {
	case o.revision > 0:
		from.until, moment = &v1alpha1.RestoreUntil{Time: o.until, Revision: &o.revision}, fmt.Sprint("revision ", o.revision)
		if o.until != "" {
			moment += ", not later than " + o.until
		}
	case o.until != "":
		from.until = &v1alpha1.RestoreUntil{Time: o.until}
	}
	from.text = fmt.Sprintf("the change archive of %s at %s", subjectOf(template), moment)
	return from, checkSubject(of, template, "schedule "+o.schedule)
}

// listSources prints the available restore sources, and returns an error that asks the user to select one.
func (s *session) listSources(ctx context.Context, of subject, others []subject) error {
	backups, schedules, err := s.backupsOf(ctx, append(others, of)...)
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
		made := b.Status.Manifest.CreatedAt.Time
		t.add("--backup="+b.Name, fmt.Sprintf("%s (%s)", made.UTC().Format(time.RFC3339), when(made)), fmt.Sprint(b.Status.Manifest.Revision))
	}
	if len(t) == 1 {
		return fmt.Errorf("%s has no complete backup in namespace %s; select another backup with --backup, or create a "+
			"MetaStoreRestore that refers to a backup artifact", of, s.namespace)
	}
	return errors.Join(t.print(s.Out), errors.New("nothing was changed; run the command again with one of these sources"))
}
