package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// Defaults for the fields of ChangesSpec.
const (
	DefaultChangesEverySeconds = int32(10)
	DefaultChangesKeepDays     = int32(2)
)

// UntilLatest is the value of RestoreUntil.Time that selects the latest recovery point.
const UntilLatest = "latest"

// ChangesSpec configures how often changes are archived and how long they are kept.
type ChangesSpec struct {
	// EverySeconds is the interval at which changes are archived. If the cluster is lost, so are the changes
	// not yet archived. Defaults to 10.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 20",messageExpression="'changes.everySeconds is %s; must be between 1 and 20'.format([self])"
	EverySeconds *int32 `json:"everySeconds,omitempty"`

	// KeepDays is the length of the recovery window in days. Defaults to 2.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 365",messageExpression="'changes.keepDays is %s; must be between 1 and 365'.format([self])"
	KeepDays *int32 `json:"keepDays,omitempty"`
}

// ChangesStatus is the location and recovery window of a change archive.
type ChangesStatus struct {
	// Artifact is the archive's directory in the destination, below subPath if set:
	// NAMESPACE/CLUSTER/SCHEDULE-changes/ID or NAMESPACE/KEYSPACE/SCHEDULE-changes/ID. ID is a prefix of the
	// schedule's UID.
	Artifact string `json:"artifact"`

	// Location is the URL of the archive: pvc://CLAIM/ARTIFACT, or BUCKET/PREFIX/ARTIFACT after s3://,
	// azblob:// or gs://.
	Location string `json:"location"`

	// From is the start of the recovery window. It is rounded up to a second, and unset until the archive
	// reaches that time.
	//
	// +optional
	From *metav1.Time `json:"from,omitempty"`

	// Until is the end of the recovery window. It is updated about once a minute, so the archive usually
	// extends further.
	//
	// +optional
	Until *metav1.Time `json:"until,omitempty"`

	// Revision is the latest archived revision of the default keyspace, or of the schedule's keyspace.
	//
	// +optional
	Revision int64 `json:"revision,omitempty"`

	// Gaps is the number of times that the archive has missed changes. A point in time within a gap cannot be
	// restored.
	//
	// +optional
	Gaps int64 `json:"gaps,omitempty"`

	// LastGap is when the last gap was detected.
	//
	// +optional
	LastGap *metav1.Time `json:"lastGap,omitempty"`

	// GapBackup is the last MetaStoreBackup that was created because of a gap.
	//
	// +optional
	GapBackup string `json:"gapBackup,omitempty"`
}

// ScheduleRef references a MetaStoreBackupSchedule in the same namespace.
type ScheduleRef struct {
	// Name of the MetaStoreBackupSchedule.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=52
	Name string `json:"name"`
}

// RestoreUntil is the target of a point-in-time recovery: a time, a revision, or both.
//
// +kubebuilder:validation:XValidation:rule="has(self.time) || has(self.revision)",message="until has neither time nor revision; set one or both"
// +kubebuilder:validation:XValidation:rule="!has(self.revision) || !has(self.time) || self.time != 'latest'",message="until.time is latest; with until.revision it must be a timestamp or unset",fieldPath=".time"
// +kubebuilder:validation:XValidation:rule="!has(self.keyspace) || has(self.revision)",message="until.keyspace is set; it requires until.revision, because a time is the same for all keyspaces",fieldPath=".keyspace"
type RestoreUntil struct {
	// Time is an RFC 3339 timestamp with a time zone, such as 2026-03-01T14:02:00+01:00 or
	// 2026-03-01T13:02:00Z, or the word latest. The last recovery point at or before that time is restored.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=40
	// +kubebuilder:validation:XValidation:rule="self == 'latest' || self.matches('^[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]([.][0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$')",messageExpression="'until.time is %s; must be a timestamp with a time zone, such as 2026-03-01T14:02:00+01:00 or 2026-03-01T13:02:00Z, or latest'.format([self])"
	// +kubebuilder:validation:XValidation:rule="!self.matches('^([0-9]{4}-(02-3|(04|06|09|11)-31)|[0-9]{2}([02468][1235679]|[13579][01345789])-02-29)')",messageExpression="'until.time is %s; that month has no such day'.format([self])"
	Time string `json:"time,omitempty"`

	// Revision is the keyspace revision to restore. If it occurred more than once because of an earlier
	// restore, the restore fails and lists the times; set time as well to select the last occurrence up to
	// that time.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1",messageExpression="'until.revision is %s; must be at least 1'.format([self])"
	Revision *int64 `json:"revision,omitempty"`

	// Keyspace is the keyspace that revision refers to, as named in the cluster. Defaults to the default
	// keyspace. Not allowed with mode Keyspace, which uses the source keyspace.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')",messageExpression="'until.keyspace is %s; must consist of lower-case letters, digits and hyphens'.format([self])"
	Keyspace string `json:"keyspace,omitempty"`
}

// Moment is a point in time that can be restored from a change archive.
type Moment struct {
	// Time is the timestamp of the recovery point.
	Time metav1.MicroTime `json:"time"`
	// Keyspace is the keyspace that revision refers to, by its name in the archive.
	//
	// +optional
	Keyspace string `json:"keyspace,omitempty"`
	// Revision is the keyspace's revision at the recovery point.
	//
	// +optional
	Revision int64 `json:"revision,omitempty"`
}
