package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// ConditionChangesCurrent, on a MetaStoreBackupSchedule, is True when a moment of the last 30
// seconds can be restored; absent without spec.changes.
const ConditionChangesCurrent = "ChangesCurrent"

// These are for a ChangesSpec that sets none.
const (
	DefaultChangesEverySeconds = int32(10)
	DefaultChangesKeepDays     = int32(2)
)

// UntilLatest is the time of a RestoreUntil that means the newest moment.
const UntilLatest = "latest"

// ChangesSpec says how often changes are stored, and for how long.
type ChangesSpec struct {
	// EverySeconds is how often new changes are stored; 10 when left out. If the cluster is lost,
	// so are the changes since then.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 20",messageExpression="'changes.everySeconds is %s; allowed is 1 to 20'.format([self])"
	EverySeconds *int32 `json:"everySeconds,omitempty"`

	// KeepDays is how many days a restore can go back; 2 when left out.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 365",messageExpression="'changes.keepDays is %s; allowed is 1 to 365'.format([self])"
	KeepDays *int32 `json:"keepDays,omitempty"`
}

// ChangesStatus says where the archive of changes is, and which moments it has.
type ChangesStatus struct {
	// Artifact is the folder of the archive in the destination: NAMESPACE/CLUSTER/SCHEDULE-changes/ID
	// or NAMESPACE/KEYSPACE/SCHEDULE-changes/ID, below subPath if the destination has one. ID is the
	// beginning of the schedule's UID.
	Artifact string `json:"artifact"`

	// Location is the full address of the archive: pvc://CLAIM/ARTIFACT or
	// s3://BUCKET/PREFIX/ARTIFACT.
	Location string `json:"location"`

	// From is the oldest moment that can be restored; absent while there is none.
	//
	// +optional
	From *metav1.Time `json:"from,omitempty"`

	// Until is the newest stored moment. It is updated about once a minute, so the archive
	// usually has newer ones.
	//
	// +optional
	Until *metav1.Time `json:"until,omitempty"`

	// Revision is the revision at that moment: of the keyspace default, or of the schedule's
	// keyspace.
	//
	// +optional
	Revision int64 `json:"revision,omitempty"`

	// Gaps is how often changes were missed since the archive began. The moments in a gap
	// cannot be restored.
	//
	// +optional
	Gaps int64 `json:"gaps,omitempty"`

	// LastGap is when the last gap was found.
	//
	// +optional
	LastGap *metav1.Time `json:"lastGap,omitempty"`

	// GapBackup is the last MetaStoreBackup that was made because of a gap.
	//
	// +optional
	GapBackup string `json:"gapBackup,omitempty"`
}

// ScheduleRef names a MetaStoreBackupSchedule of the same namespace.
type ScheduleRef struct {
	// Name of the MetaStoreBackupSchedule.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=52
	Name string `json:"name"`
}

// RestoreUntil chooses a moment of an archive of changes, by a time, a revision, or both.
//
// +kubebuilder:validation:XValidation:rule="has(self.time) || has(self.revision)",message="until has neither time nor revision; allowed is one of them, or both"
// +kubebuilder:validation:XValidation:rule="!has(self.revision) || !has(self.time) || self.time != 'latest'",message="until.time is latest; allowed with until.revision is a timestamp, or no time",fieldPath=".time"
// +kubebuilder:validation:XValidation:rule="!has(self.keyspace) || has(self.revision)",message="until.keyspace is set; it is allowed with until.revision only, since a time is the same for all keyspaces",fieldPath=".keyspace"
type RestoreUntil struct {
	// Time is a time with its zone, as in RFC 3339, such as 2026-03-01T14:02:00+01:00 or
	// 2026-03-01T13:02:00Z. The newest moment that is not later is restored. The word latest
	// means the newest moment of all.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=40
	// +kubebuilder:validation:XValidation:rule="self == 'latest' || self.matches('^[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]([.][0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$')",messageExpression="'until.time is %s; allowed is a time with its zone, such as 2026-03-01T14:02:00+01:00 or 2026-03-01T13:02:00Z, or latest'.format([self])"
	// +kubebuilder:validation:XValidation:rule="!self.matches('^([0-9]{4}-(02-3|(04|06|09|11)-31)|[0-9]{2}([02468][1235679]|[13579][01345789])-02-29)')",messageExpression="'until.time is %s; that month has no such day'.format([self])"
	Time string `json:"time,omitempty"`

	// Revision restores the last point at which the keyspace had this revision. After an earlier
	// restore, a revision can exist in several histories; the restore then fails and lists a time for
	// each. With time, it is the last such point that is not later than that time.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1",messageExpression="'until.revision is %s; allowed is 1 or more'.format([self])"
	Revision *int64 `json:"revision,omitempty"`

	// Keyspace is the keyspace that the revision belongs to, by its name in the cluster; default
	// when left out. It is not allowed with mode Keyspace, where the revision belongs to the
	// keyspace that is read.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')",messageExpression="'until.keyspace is %s; allowed are lower-case letters, digits and hyphens'.format([self])"
	Keyspace string `json:"keyspace,omitempty"`
}

// Moment is one state of an archive of changes.
type Moment struct {
	// Time is when the cluster had this state.
	Time metav1.MicroTime `json:"time"`
	// Keyspace is the keyspace that the revision belongs to, by its name in the archive.
	//
	// +optional
	Keyspace string `json:"keyspace,omitempty"`
	// Revision is the revision that this keyspace had.
	//
	// +optional
	Revision int64 `json:"revision,omitempty"`
}
