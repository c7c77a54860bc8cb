package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// KindMetaStoreBackupSchedule is the kind of a MetaStoreBackupSchedule.
const KindMetaStoreBackupSchedule = "MetaStoreBackupSchedule"

const (
	// AnnotationBackupNow, on a MetaStoreBackupSchedule, triggers one immediate backup for each new value,
	// even while the schedule is suspended.
	AnnotationBackupNow = "metastore.io/backup-now"
	// LabelSchedule, on a MetaStoreBackup or an archiver pod, names the schedule that created it.
	LabelSchedule = "metastore.io/schedule"
	// AnnotationScheduledAt, on a MetaStoreBackup, is its scheduled time in RFC 3339 format. It is absent on
	// backups triggered by AnnotationBackupNow.
	AnnotationScheduledAt = "metastore.io/scheduled-at"
)

// MetaStoreBackupSchedule creates MetaStoreBackups on a cron schedule and prunes them by its retention
// policy. It can also archive every change. Deleting it keeps its backups and change archive.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:shortName=msbs,categories=all
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Cluster",type=string,JSONPath=`.spec.template.spec.clusterRef.name`
// +kubebuilder:printcolumn:name="Schedule",type=string,JSONPath=`.spec.schedule`
// +kubebuilder:printcolumn:name="Suspended",type=boolean,JSONPath=`.spec.suspend`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Last Success",type=date,JSONPath=`.status.lastSuccessfulTime`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Keyspace",type=string,JSONPath=`.spec.template.spec.keyspaceRef.name`
// +kubebuilder:printcolumn:name="Changes From",type=string,JSONPath=`.status.changes.from`,priority=1
// +kubebuilder:printcolumn:name="Changes Until",type=string,JSONPath=`.status.changes.until`,priority=1
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].message`,description="The current state, and the next step"
// +kubebuilder:validation:XValidation:rule="size(self.metadata.name) <= 52",messageExpression="'metadata.name is %s; must be at most 52 characters: backups are named after it'.format([self.metadata.name])"
type MetaStoreBackupSchedule struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec MetaStoreBackupScheduleSpec `json:"spec"`
	// Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
	// consider a new object ready.
	//
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status MetaStoreBackupScheduleStatus `json:"status,omitempty"`
}

// MetaStoreBackupScheduleList is a list of MetaStoreBackupSchedules.
//
// +kubebuilder:object:root=true
type MetaStoreBackupScheduleList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []MetaStoreBackupSchedule `json:"items"`
}

// BackupConcurrency determines what happens when a backup is due while the schedule's previous backup is
// still running.
//
// +kubebuilder:validation:Enum=Forbid;Replace
type BackupConcurrency string

const (
	// BackupForbid waits for the running backup to finish.
	BackupForbid BackupConcurrency = "Forbid"
	// BackupReplace deletes the running backup.
	BackupReplace BackupConcurrency = "Replace"
)

// MetaStoreBackupScheduleSpec specifies when backups are taken and which are kept.
//
// +kubebuilder:validation:XValidation:rule="!has(self.retention) || has(self.template.spec.deletionPolicy) && self.template.spec.deletionPolicy == 'Delete'",messageExpression="'retention is set but template.spec.deletionPolicy is %s; must be Delete with retention, or the artifacts would never be deleted'.format([has(self.template.spec.deletionPolicy) ? self.template.spec.deletionPolicy : 'not set'])",fieldPath=".retention"
// +kubebuilder:validation:XValidation:rule="!has(self.template.spec.ttlSecondsAfterFinished)",messageExpression="'template.spec.ttlSecondsAfterFinished is %s; use retention instead, which keeps the last good backup'.format([self.template.spec.ttlSecondsAfterFinished])",fieldPath=".template"
// +kubebuilder:validation:XValidation:rule="has(self.template.spec.clusterRef) == has(oldSelf.template.spec.clusterRef)",message="a schedule cannot be switched between a cluster and a keyspace; create another schedule",fieldPath=".template"
// +kubebuilder:validation:XValidation:rule="!has(self.template.spec.keyspaceRef) || !has(oldSelf.template.spec.keyspaceRef) || self.template.spec.keyspaceRef.name == oldSelf.template.spec.keyspaceRef.name",messageExpression="'template.spec.keyspaceRef.name is %s and cannot be changed to %s; create another schedule'.format([oldSelf.template.spec.keyspaceRef.name, self.template.spec.keyspaceRef.name])",fieldPath=".template"
// +kubebuilder:validation:XValidation:rule="!has(self.template.spec.clusterRef) || !has(oldSelf.template.spec.clusterRef) || self.template.spec.clusterRef.name == oldSelf.template.spec.clusterRef.name",messageExpression="'template.spec.clusterRef.name is %s and cannot be changed to %s; create another schedule'.format([oldSelf.template.spec.clusterRef.name, self.template.spec.clusterRef.name])",fieldPath=".template"
type MetaStoreBackupScheduleSpec struct {
	// Schedule is a cron expression (minute, hour, day of month, month, day of week), such as 30 2 * * * for
	// 02:30 every day, or one of @hourly, @daily, @weekly, @monthly and @yearly.
	//
	// +kubebuilder:validation:MaxLength=256
	// +kubebuilder:validation:XValidation:rule="self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|[0-9A-Za-z*/,?-]+( +[0-9A-Za-z*/,?-]+){4})$')",messageExpression="'schedule is %s; must be five fields such as 30 2 * * *, or one of @hourly, @daily, @weekly, @monthly and @yearly'.format([self])"
	Schedule string `json:"schedule"`

	// TimeZone is the IANA time zone for the schedule and for retention, such as Europe/Berlin. If a clock
	// change skips a scheduled time, no backup is taken; if it repeats one, two are. Defaults to UTC.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=64
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$') && self != 'Local'",messageExpression="'timeZone is %s; must be a name such as UTC or Europe/Berlin'.format([self])"
	TimeZone string `json:"timeZone,omitempty"`

	// Suspend pauses scheduled backups and change archiving. On resume, the last missed backup is taken,
	// subject to startingDeadlineSeconds.
	//
	// +optional
	Suspend bool `json:"suspend,omitempty"`

	// ConcurrencyPolicy determines what happens when a backup is due while the previous one is still running.
	// Forbid (default) waits for it to finish. Replace deletes it.
	//
	// +optional
	ConcurrencyPolicy BackupConcurrency `json:"concurrencyPolicy,omitempty"`

	// StartingDeadlineSeconds is how late a backup may start; no limit if unset. If several are missed, only
	// the last is taken.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 10",messageExpression="'startingDeadlineSeconds is %s; must be at least 10'.format([self])"
	StartingDeadlineSeconds *int64 `json:"startingDeadlineSeconds,omitempty"`

	// Retention determines which complete backups are kept. If unset, all are. It requires
	// template.spec.deletionPolicy Delete. The last three failed backups are kept.
	//
	// +optional
	Retention *BackupRetention `json:"retention,omitempty"`

	// Changes enables point-in-time recovery. An archiver pod continuously archives every change, using the
	// template's destination, compression, encryption and resources. The archive has its own base snapshots
	// and does not depend on the backups. Removing this field keeps the archive.
	//
	// +optional
	Changes *ChangesSpec `json:"changes,omitempty"`

	// Template is the template for the MetaStoreBackups.
	Template BackupTemplate `json:"template"`
}

// BackupTemplate is the template for a schedule's MetaStoreBackups.
type BackupTemplate struct {
	Spec MetaStoreBackupSpec `json:"spec"`
}

// BackupRetention keeps a backup if any rule selects it. The latest complete backup is always kept, as is the
// latest one of a previous cluster or keyspace with the same name.
//
// +kubebuilder:validation:XValidation:rule="has(self.keepLast) || has(self.daily) || has(self.weekly) || has(self.monthly)",message="retention is empty; set at least one of keepLast, daily, weekly and monthly"
type BackupRetention struct {
	// KeepLast is the number of most recent backups to keep.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 1000",messageExpression="'retention.keepLast is %s; must be between 1 and 1000'.format([self])"
	KeepLast *int32 `json:"keepLast,omitempty"`
	// Daily is the number of days for which the latest backup is kept. Days without a backup are not counted.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0 && self <= 1000",messageExpression="'retention.daily is %s; must be between 0 and 1000'.format([self])"
	Daily *int32 `json:"daily,omitempty"`
	// Weekly is the number of weeks (from Monday) for which the latest backup is kept.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0 && self <= 1000",messageExpression="'retention.weekly is %s; must be between 0 and 1000'.format([self])"
	Weekly *int32 `json:"weekly,omitempty"`
	// Monthly is the number of months for which the latest backup is kept.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0 && self <= 1000",messageExpression="'retention.monthly is %s; must be between 0 and 1000'.format([self])"
	Monthly *int32 `json:"monthly,omitempty"`
	// MinKeep is the number of most recent backups to keep regardless of the other rules. Defaults to 1.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 1000",messageExpression="'retention.minKeep is %s; must be between 1 and 1000'.format([self])"
	MinKeep *int32 `json:"minKeep,omitempty"`
}

// MetaStoreBackupScheduleStatus is the observed state of a schedule.
type MetaStoreBackupScheduleStatus struct {
	// ObservedGeneration is the generation of the spec that this status reflects.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// LastScheduleTime is when the last scheduled backup was due.
	//
	// +optional
	LastScheduleTime *metav1.Time `json:"lastScheduleTime,omitempty"`

	// NextScheduleTime is when the next backup is due. Unset while suspended.
	//
	// +optional
	NextScheduleTime *metav1.Time `json:"nextScheduleTime,omitempty"`

	// LastSuccessfulTime is when the last successful backup became Complete.
	//
	// +optional
	LastSuccessfulTime *metav1.Time `json:"lastSuccessfulTime,omitempty"`

	// LastSuccessfulBackup is the name of the last successful backup.
	//
	// +optional
	LastSuccessfulBackup string `json:"lastSuccessfulBackup,omitempty"`

	// Active lists the names of the running backups.
	//
	// +optional
	// +listType=atomic
	Active []string `json:"active,omitempty"`

	// BackupNow is the last value of the annotation metastore.io/backup-now that triggered a backup.
	//
	// +optional
	BackupNow string `json:"backupNow,omitempty"`

	// Changes describes the change archive, if spec.changes is set.
	//
	// +optional
	Changes *ChangesStatus `json:"changes,omitempty"`

	// Conditions of the schedule. The message of Ready gives its current state.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}
