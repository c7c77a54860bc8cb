package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// KindMetaStoreRestore is the kind of a MetaStoreRestore.
const KindMetaStoreRestore = "MetaStoreRestore"

// FinalizerRestore keeps a MetaStoreRestore until it has finished or been rolled back.
const FinalizerRestore = "metastore.io/restore"

// DefaultRevisionBump is added to the revision of a restored cluster. It covers 11 days at 1000 writes per
// second.
const DefaultRevisionBump = int64(1_000_000_000)

// MetaStoreRestore is a one-time restore of a cluster or keyspace from a backup. It ends as Complete or
// Failed.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:shortName=msr,categories=all
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Cluster",type=string,JSONPath=`.spec.clusterName`
// +kubebuilder:printcolumn:name="Keyspace",type=string,JSONPath=`.spec.keyspaceName`,priority=1
// +kubebuilder:printcolumn:name="Mode",type=string,JSONPath=`.spec.mode`
// +kubebuilder:printcolumn:name="Until",type=string,JSONPath=`.status.restoredUntil.time`,priority=1
// +kubebuilder:printcolumn:name="Complete",type=string,JSONPath=`.status.conditions[?(@.type=="Complete")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].message`,description="The current state, and the next step"
// +kubebuilder:validation:XValidation:rule="size(self.metadata.name) <= 50",messageExpression="'metadata.name is %s; must be at most 50 characters: Jobs are named after it'.format([self.metadata.name])"
type MetaStoreRestore struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +kubebuilder:validation:XValidation:rule="self == oldSelf",messageExpression="'the spec of the restore of %s cannot be changed; create another restore'.format([has(oldSelf.clusterName) ? oldSelf.clusterName : oldSelf.keyspaceName])"
	Spec MetaStoreRestoreSpec `json:"spec"`
	// Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
	// consider a new object ready.
	//
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status MetaStoreRestoreStatus `json:"status,omitempty"`
}

// MetaStoreRestoreList is a list of MetaStoreRestores.
//
// +kubebuilder:object:root=true
type MetaStoreRestoreList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []MetaStoreRestore `json:"items"`
}

// RestoreMode determines what is restored, and how.
//
// +kubebuilder:validation:Enum=NewCluster;InPlace;ForceNewCluster;Keyspace
type RestoreMode string

const (
	// RestoreNewCluster initializes a new cluster that references the restore in spec.bootstrap.restore.
	RestoreNewCluster RestoreMode = "NewCluster"
	// RestoreInPlace stops a cluster and replaces its data with the backup's. The old data stays on the
	// volumes until the restored cluster serves.
	RestoreInPlace RestoreMode = "InPlace"
	// RestoreForceNewCluster recovers from quorum loss by forcing a new cluster from the most up-to-date
	// surviving member, like the annotation metastore.io/recover-quorum.
	RestoreForceNewCluster RestoreMode = "ForceNewCluster"
	// RestoreKeyspace replaces the contents of one keyspace, while all keyspaces keep serving.
	RestoreKeyspace RestoreMode = "Keyspace"
)

// MetaStoreRestoreSpec specifies the source and target of a restore.
//
// +kubebuilder:validation:XValidation:rule="self.mode == 'Keyspace' || has(self.clusterName)",messageExpression="'clusterName is not set; it is required with mode %s'.format([self.mode])",reason=FieldValueRequired,fieldPath=".clusterName"
// +kubebuilder:validation:XValidation:rule="self.mode != 'Keyspace' || !has(self.clusterName) && !has(self.confirmClusterName)",message="clusterName or confirmClusterName is set; they are not allowed with mode Keyspace, which requires keyspaceName",fieldPath=".clusterName"
// +kubebuilder:validation:XValidation:rule="has(self.keyspaceName) == (self.mode == 'Keyspace')",messageExpression="'keyspaceName is %s; it is required with mode Keyspace and not allowed with other modes, and mode is %s'.format([has(self.keyspaceName) ? self.keyspaceName : 'not set', self.mode])",fieldPath=".keyspaceName"
// +kubebuilder:validation:XValidation:rule="!has(self.confirmKeyspaceName) || has(self.keyspaceName) && self.confirmKeyspaceName == self.keyspaceName",messageExpression="'confirmKeyspaceName is %s; must equal keyspaceName, which is %s: the current data of the keyspace is discarded'.format([self.confirmKeyspaceName, has(self.keyspaceName) ? self.keyspaceName : 'not set'])",fieldPath=".confirmKeyspaceName"
// +kubebuilder:validation:XValidation:rule="self.mode == 'Keyspace' || !has(self.sourceKeyspace)",messageExpression="'mode is %s; sourceKeyspace is allowed with mode Keyspace only'.format([self.mode])",fieldPath=".sourceKeyspace"
// +kubebuilder:validation:XValidation:rule="self.mode != 'Keyspace' || !has(self.revisionBump)",message="revisionBump is set; it is not allowed with mode Keyspace, where revisions keep increasing automatically",fieldPath=".revisionBump"
// +kubebuilder:validation:XValidation:rule="self.mode in ['NewCluster', 'Keyspace'] || !has(self.clusterName) || has(self.confirmClusterName) && self.confirmClusterName == self.clusterName",messageExpression="'confirmClusterName is %s; with mode %s it must be %s: the current data of the cluster is discarded'.format([has(self.confirmClusterName) ? self.confirmClusterName : 'not set', self.mode, self.clusterName])",fieldPath=".confirmClusterName"
// +kubebuilder:validation:XValidation:rule="has(self.source) == (self.mode != 'ForceNewCluster')",messageExpression="'source is %s; it is required with modes NewCluster, InPlace and Keyspace and not allowed with ForceNewCluster, and mode is %s'.format([has(self.source) ? 'set' : 'not set', self.mode])",fieldPath=".source"
// +kubebuilder:validation:XValidation:rule="self.mode == 'InPlace' || !has(self.preRestoreBackup)",messageExpression="'mode is %s; preRestoreBackup is allowed with mode InPlace only'.format([self.mode])",fieldPath=".preRestoreBackup"
// +kubebuilder:validation:XValidation:rule="self.mode != 'ForceNewCluster' || !has(self.revisionBump) && !has(self.encryption)",messageExpression="'mode is %s; revisionBump and encryption are not allowed with it, because no backup is read'.format([self.mode])"
// +kubebuilder:validation:XValidation:rule="self.mode != 'InPlace' || !has(self.revisionBump) || self.revisionBump > 0",messageExpression="'revisionBump is %s; must be at least 1 with mode InPlace: watchers must not see the revision decrease'.format([self.revisionBump])",fieldPath=".revisionBump"
// +kubebuilder:validation:XValidation:rule="self.mode == 'InPlace' || !has(self.allowForeignCluster)",messageExpression="'mode is %s; allowForeignCluster is allowed with mode InPlace only'.format([self.mode])",fieldPath=".allowForeignCluster"
// +kubebuilder:validation:XValidation:rule="!has(self.until) || has(self.source) && (has(self.source.scheduleRef) || has(self.source.artifact))",message="until is set; it requires source.scheduleRef, or a change archive in source.artifact",fieldPath=".until"
// +kubebuilder:validation:XValidation:rule="self.mode != 'Keyspace' || !has(self.until) || !has(self.until.keyspace)",message="until.keyspace is set; it is not allowed with mode Keyspace, where the revision refers to the source keyspace: use sourceKeyspace",fieldPath=".until"
type MetaStoreRestoreSpec struct {
	// Mode NewCluster initializes a new cluster that references this restore in spec.bootstrap.restore.
	// InPlace stops a cluster and replaces its data; the old data stays on the volumes until the restored
	// cluster serves. ForceNewCluster recovers from quorum loss using the most up-to-date surviving member
	// instead of a backup. Keyspace replaces the contents of one keyspace, while all keyspaces keep serving.
	Mode RestoreMode `json:"mode"`

	// ClusterName is the MetaStoreCluster to restore, in the same namespace. With mode NewCluster, you may
	// create the restore before or after the cluster. Required except with mode Keyspace.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=50
	ClusterName string `json:"clusterName,omitempty"`

	// KeyspaceName is the MetaStoreKeyspace to restore with mode Keyspace, in the same
	// namespace. You may create the restore before or after it.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=100
	KeyspaceName string `json:"keyspaceName,omitempty"`

	// Source is the backup to restore. Required except with mode ForceNewCluster.
	//
	// +optional
	Source *RestoreSource `json:"source,omitempty"`

	// Until is the target of a point-in-time recovery. With source.scheduleRef, it defaults to the latest
	// time. With source.artifact, the artifact must be a change archive.
	//
	// +optional
	Until *RestoreUntil `json:"until,omitempty"`

	// Encryption is required for an encrypted source. Its Secret needs an "identity" entry. Defaults to the
	// encryption of source.backupRef or source.scheduleRef.
	//
	// +optional
	Encryption *BackupEncryption `json:"encryption,omitempty"`

	// ConfirmClusterName must equal clusterName with modes InPlace and ForceNewCluster, because they discard
	// data.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=50
	ConfirmClusterName string `json:"confirmClusterName,omitempty"`

	// ConfirmKeyspaceName must equal keyspaceName, because the keyspace's current data is discarded. Not
	// required if the keyspace references this restore in spec.bootstrap.restore.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=100
	ConfirmKeyspaceName string `json:"confirmKeyspaceName,omitempty"`

	// SourceKeyspace is the keyspace in the backup to restore with mode Keyspace, by the name that `metastore
	// keyspace list` shows. Defaults to the target keyspace, or to the only keyspace in a tenant's or etcd's backup.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')",messageExpression="'sourceKeyspace is %s; must consist of lower-case letters, digits and hyphens'.format([self])"
	SourceKeyspace string `json:"sourceKeyspace,omitempty"`

	// AllowForeignCluster allows a backup with a different cluster ID: one from another cluster, or from this
	// cluster before an earlier restore.
	//
	// +optional
	AllowForeignCluster *bool `json:"allowForeignCluster,omitempty"`

	// RevisionBump is added to the backup's revision, and older revisions are marked as compacted, so that
	// clients of the old cluster never see the revision decrease. 0 keeps the revision and history, and is
	// not allowed with mode InPlace. In that mode, the operator raises the bump if a non-default keyspace's
	// revision could otherwise decrease. Defaults to 1000000000.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0 && self <= 1000000000000",messageExpression="'revisionBump is %s; must be between 0 and 1000000000000'.format([self])"
	RevisionBump *int64 `json:"revisionBump,omitempty"`

	// PreRestoreBackup is where the current data is backed up before an InPlace restore, which waits for that
	// backup to succeed. With an encrypted source, this backup is encrypted too, and the Secret needs a
	// "recipients" entry.
	//
	// +optional
	PreRestoreBackup *BackupDestination `json:"preRestoreBackup,omitempty"`

	// Resources are the requests and limits of the restore's Jobs and of the pre-restore backup. The Jobs
	// default to the members' resources if the cluster is in the same namespace, and otherwise to none.
	//
	// +optional
	Resources *MemberResources `json:"resources,omitempty"`

	// Scheduling selects the nodes for the Job that verifies the backup or loads a keyspace. Jobs that mount a
	// member's volume are scheduled like that member.
	//
	// +optional
	Scheduling *JobScheduling `json:"scheduling,omitempty"`
}

// JobScheduling selects the nodes for a Job's pod. It adds to the cluster's spec.podTemplate, where that
// applies. It has no service account, priority class or security context, because permission to back up or
// restore a keyspace must not grant the use of those.
type JobScheduling struct {
	// NodeSelector restricts the pod to nodes with these labels. It cannot override a label in the cluster's
	// nodeSelector.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
	// Tolerations are added to the pod.
	//
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=64
	Tolerations []corev1.Toleration `json:"tolerations,omitempty"`
}

// RestoreSource is the data to restore. Exactly one field must be set.
//
// +kubebuilder:validation:XValidation:rule="[has(self.backupRef), has(self.scheduleRef), has(self.artifact), has(self.etcdSnapshot)].filter(x, x).size() == 1",messageExpression="'source has %s fields set; must have exactly one of backupRef, scheduleRef, artifact and etcdSnapshot'.format([[has(self.backupRef), has(self.scheduleRef), has(self.artifact), has(self.etcdSnapshot)].filter(x, x).size()])"
type RestoreSource struct {
	// BackupRef is a MetaStoreBackup in the same namespace.
	//
	// +optional
	BackupRef *BackupRef `json:"backupRef,omitempty"`

	// ScheduleRef is a MetaStoreBackupSchedule with spec.changes in the same namespace. Its change archive is
	// restored up to spec.until.
	//
	// +optional
	ScheduleRef *ScheduleRef `json:"scheduleRef,omitempty"`

	// Artifact is a stored backup without a MetaStoreBackup in this namespace, or a change archive if until
	// is set.
	//
	// +optional
	Artifact *ArtifactSource `json:"artifact,omitempty"`

	// EtcdSnapshot is a file written by `etcdctl snapshot save`, from etcd v3.5 to v3.7
	// or MetaStore.
	//
	// +optional
	EtcdSnapshot *SnapshotFileSource `json:"etcdSnapshot,omitempty"`
}

// BackupRef references a MetaStoreBackup in the same namespace.
type BackupRef struct {
	// Name of the MetaStoreBackup.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=100
	Name string `json:"name"`
}

// ArtifactSource is a stored backup in a destination.
type ArtifactSource struct {
	Destination BackupDestination `json:"destination"`
	// Name is the backup's directory below the destination's subPath or prefix: NAMESPACE/CLUSTER/BACKUP/ID.
	// ID may be omitted if only one backup matches. A change archive requires the full name.
	//
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="!self.matches('(^|/)[.]{0,2}(/|$)|[[:cntrl:]]')",messageExpression="'artifact.name is %s; must be a relative path such as apps/store/nightly-1'.format([self])"
	Name string `json:"name"`
}

// SnapshotFileSource is a snapshot file in a destination.
type SnapshotFileSource struct {
	Destination BackupDestination `json:"destination"`
	// File is the path of the snapshot below the destination's subPath or prefix.
	//
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="!self.matches('(^|/)[.]{0,2}(/|$)|[[:cntrl:]]')",messageExpression="'etcdSnapshot.file is %s; must be a relative path such as etcd/snapshot.db'.format([self])"
	File string `json:"file"`
}

// RestoreStepName is the name of one step of a restore.
type RestoreStepName string

const (
	// RestoreStepPrepare waits for the cluster, the source and the Secrets.
	RestoreStepPrepare RestoreStepName = "Prepare"
	// RestoreStepVerify verifies the whole artifact. Nothing is modified until it succeeds.
	RestoreStepVerify RestoreStepName = "Verify"
	// RestoreStepBackup takes the pre-restore backup.
	RestoreStepBackup RestoreStepName = "Backup"
	// RestoreStepStop stops every member.
	RestoreStepStop RestoreStepName = "Stop"
	// RestoreStepFill writes the restored data to the first member's volume.
	RestoreStepFill RestoreStepName = "Fill"
	// RestoreStepStart starts the first member, alone.
	RestoreStepStart RestoreStepName = "Start"
	// RestoreStepFinish deletes the old data from the first member's volume.
	RestoreStepFinish RestoreStepName = "Finish"
	// RestoreStepUndo rolls back to the old data.
	RestoreStepUndo RestoreStepName = "Undo"
	// RestoreStepLoad verifies the artifact, and replaces the contents of a keyspace (mode
	// Keyspace).
	RestoreStepLoad RestoreStepName = "Load"
	// RestoreStepRecover forces a new cluster from a surviving member (mode ForceNewCluster).
	RestoreStepRecover RestoreStepName = "Recover"
)

// RestoreStep is one step of a restore.
type RestoreStep struct {
	Name RestoreStepName `json:"name"`
	// StartedAt is when the step started.
	StartedAt metav1.Time `json:"startedAt"`
	// CompletedAt is when the step finished. Unset while it is running.
	//
	// +optional
	CompletedAt *metav1.Time `json:"completedAt,omitempty"`
}

// MetaStoreRestoreStatus is the progress and result of a restore.
type MetaStoreRestoreStatus struct {
	// ObservedGeneration is the generation of the spec that this status reflects.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// StartedAt is when the restore started.
	//
	// +optional
	StartedAt *metav1.Time `json:"startedAt,omitempty"`

	// CompletedAt is when the restore became Complete or Failed.
	//
	// +optional
	CompletedAt *metav1.Time `json:"completedAt,omitempty"`

	// Steps lists the steps that have started, in order.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	Steps []RestoreStep `json:"steps,omitempty"`

	// Manifest describes the source backup. It is set once the backup is verified.
	//
	// +optional
	Manifest *BackupManifest `json:"manifest,omitempty"`

	// RestoredUntil is the recovery point chosen from a change archive. It is set once the archive is
	// verified.
	//
	// +optional
	RestoredUntil *Moment `json:"restoredUntil,omitempty"`

	// Revision is the initial revision of the restored cluster or keyspace.
	//
	// +optional
	Revision int64 `json:"revision,omitempty"`

	// Conditions of the restore. Complete or Failed eventually becomes True. The message of Ready reports
	// progress.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}
