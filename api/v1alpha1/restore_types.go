package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// KindMetaStoreRestore is the kind of a MetaStoreRestore.
const KindMetaStoreRestore = "MetaStoreRestore"

// FinalizerRestore keeps a MetaStoreRestore until it has finished or what it did
// is undone.
const FinalizerRestore = "metastore.io/restore"

// DefaultRevisionBump is by how much a restored cluster is ahead of its backup:
// 11 days of 1000 writes a second.
const DefaultRevisionBump = int64(1_000_000_000)

// MetaStoreRestore fills a cluster or a keyspace from a backup, once. It always ends Complete or
// Failed, unless it waits for something that a person has to bring.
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
// +kubebuilder:validation:XValidation:rule="size(self.metadata.name) <= 50",messageExpression="'metadata.name is %s; allowed are at most 50 characters: Jobs are named after it'.format([self.metadata.name])"
type MetaStoreRestore struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +kubebuilder:validation:XValidation:rule="self == oldSelf",messageExpression="'the spec of the restore of %s cannot be changed; make another restore'.format([has(oldSelf.clusterName) ? oldSelf.clusterName : oldSelf.keyspaceName])"
	Spec MetaStoreRestoreSpec `json:"spec"`
	// Status is what the operator last reported. Until its first report
	// observedGeneration is -1, so that no tool takes the new object for ready.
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

// RestoreMode says which cluster is restored, and from what.
//
// +kubebuilder:validation:Enum=NewCluster;InPlace;ForceNewCluster;Keyspace
type RestoreMode string

const (
	// RestoreNewCluster fills a cluster that waits for it (spec.bootstrap.restore).
	RestoreNewCluster RestoreMode = "NewCluster"
	// RestoreInPlace stops a cluster and replaces its data with the backup's. The old
	// data stay on the volumes until the restored cluster serves.
	RestoreInPlace RestoreMode = "InPlace"
	// RestoreForceNewCluster starts a cluster that has lost its quorum anew from the
	// best member that is left, as the annotation metastore.io/recover-quorum does.
	RestoreForceNewCluster RestoreMode = "ForceNewCluster"
	// RestoreKeyspace replaces the contents of one keyspace, while its clients and those of all
	// others are served.
	RestoreKeyspace RestoreMode = "Keyspace"
)

// MetaStoreRestoreSpec says what is restored, and to which cluster or keyspace.
//
// +kubebuilder:validation:XValidation:rule="self.mode == 'Keyspace' || has(self.clusterName)",messageExpression="'clusterName is not set; it is needed with mode %s'.format([self.mode])",reason=FieldValueRequired,fieldPath=".clusterName"
// +kubebuilder:validation:XValidation:rule="self.mode != 'Keyspace' || !has(self.clusterName) && !has(self.confirmClusterName)",message="clusterName or confirmClusterName is set; they are not allowed with mode Keyspace, which needs keyspaceName",fieldPath=".clusterName"
// +kubebuilder:validation:XValidation:rule="has(self.keyspaceName) == (self.mode == 'Keyspace')",messageExpression="'keyspaceName is %s; it is needed with mode Keyspace, and not allowed with others, and mode is %s'.format([has(self.keyspaceName) ? self.keyspaceName : 'not set', self.mode])",fieldPath=".keyspaceName"
// +kubebuilder:validation:XValidation:rule="!has(self.confirmKeyspaceName) || has(self.keyspaceName) && self.confirmKeyspaceName == self.keyspaceName",messageExpression="'confirmKeyspaceName is %s; it has to be the same as keyspaceName, which is %s: what the keyspace has now is given up'.format([self.confirmKeyspaceName, has(self.keyspaceName) ? self.keyspaceName : 'not set'])",fieldPath=".confirmKeyspaceName"
// +kubebuilder:validation:XValidation:rule="self.mode == 'Keyspace' || !has(self.sourceKeyspace)",messageExpression="'mode is %s; sourceKeyspace is allowed with mode Keyspace only'.format([self.mode])",fieldPath=".sourceKeyspace"
// +kubebuilder:validation:XValidation:rule="self.mode != 'Keyspace' || !has(self.revisionBump)",message="revisionBump is set; it is not allowed with mode Keyspace, whose revisions go on by themselves",fieldPath=".revisionBump"
// +kubebuilder:validation:XValidation:rule="self.mode in ['NewCluster', 'Keyspace'] || !has(self.clusterName) || has(self.confirmClusterName) && self.confirmClusterName == self.clusterName",messageExpression="'confirmClusterName is %s; with mode %s it has to be %s: what the cluster has now is given up'.format([has(self.confirmClusterName) ? self.confirmClusterName : 'not set', self.mode, self.clusterName])",fieldPath=".confirmClusterName"
// +kubebuilder:validation:XValidation:rule="has(self.source) == (self.mode != 'ForceNewCluster')",messageExpression="'source is %s; it is needed with the modes NewCluster and InPlace, and with Keyspace; it is not allowed with ForceNewCluster, and mode is %s'.format([has(self.source) ? 'set' : 'not set', self.mode])",fieldPath=".source"
// +kubebuilder:validation:XValidation:rule="self.mode == 'InPlace' || !has(self.preRestoreBackup)",messageExpression="'mode is %s; preRestoreBackup is allowed with mode InPlace only'.format([self.mode])",fieldPath=".preRestoreBackup"
// +kubebuilder:validation:XValidation:rule="self.mode != 'ForceNewCluster' || !has(self.revisionBump) && !has(self.encryption)",messageExpression="'mode is %s; revisionBump and encryption are not allowed with it: nothing is read'.format([self.mode])"
// +kubebuilder:validation:XValidation:rule="self.mode != 'InPlace' || !has(self.revisionBump) || self.revisionBump > 0",messageExpression="'revisionBump is %s; allowed with mode InPlace is 1 or more: watchers must not see revisions go back'.format([self.revisionBump])",fieldPath=".revisionBump"
// +kubebuilder:validation:XValidation:rule="self.mode == 'InPlace' || !has(self.allowForeignCluster)",messageExpression="'mode is %s; allowForeignCluster is allowed with mode InPlace only'.format([self.mode])",fieldPath=".allowForeignCluster"
// +kubebuilder:validation:XValidation:rule="!has(self.until) || has(self.source) && (has(self.source.scheduleRef) || has(self.source.artifact))",message="until is set; it is allowed with source.scheduleRef, or with an archive of changes in source.artifact",fieldPath=".until"
// +kubebuilder:validation:XValidation:rule="self.mode != 'Keyspace' || !has(self.until) || !has(self.until.keyspace)",message="until.keyspace is set; it is not allowed with mode Keyspace, where the revision belongs to the keyspace that is read: sourceKeyspace names that one",fieldPath=".until"
type MetaStoreRestoreSpec struct {
	// Mode NewCluster fills a new cluster that names this restore in
	// spec.bootstrap.restore. InPlace stops a cluster and replaces its data with the
	// backup's; the old data stay on the volumes until the restored cluster serves.
	// ForceNewCluster reads no backup: it starts a cluster that has lost its quorum anew
	// from the best member that is left. Keyspace replaces the contents of one keyspace, while
	// its clients and those of all others are served.
	Mode RestoreMode `json:"mode"`

	// ClusterName is the MetaStoreCluster to restore, in the same namespace. With mode
	// NewCluster, you may create the restore before or after the cluster. All modes but
	// Keyspace need it.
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

	// Source is the backup to restore. All modes but ForceNewCluster need it.
	//
	// +optional
	Source *RestoreSource `json:"source,omitempty"`

	// Until is the moment to go back to. Left out, source.scheduleRef is restored to its newest
	// moment. With source.artifact, it also says that the artifact is an archive of changes.
	//
	// +optional
	Until *RestoreUntil `json:"until,omitempty"`

	// Encryption is needed for an encrypted source: its Secret has the key identity.
	// With source.backupRef and source.scheduleRef, the encryption of that object is used
	// when left out.
	//
	// +optional
	Encryption *BackupEncryption `json:"encryption,omitempty"`

	// ConfirmClusterName has to repeat clusterName with the modes InPlace and
	// ForceNewCluster, since the cluster's present data are given up.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=50
	ConfirmClusterName string `json:"confirmClusterName,omitempty"`

	// ConfirmKeyspaceName has to repeat keyspaceName, since the keyspace's present data are
	// given up. It is not needed for a keyspace that begins with this restore
	// (spec.bootstrap.restore).
	//
	// +optional
	// +kubebuilder:validation:MaxLength=100
	ConfirmKeyspaceName string `json:"confirmKeyspaceName,omitempty"`

	// SourceKeyspace is the keyspace of the backup that is restored with mode Keyspace, by its
	// name in the cluster, as `metastore keyspace list` shows it. Left out, it is the one that
	// is restored, or the only one of a backup that has no others.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?$')",messageExpression="'sourceKeyspace is %s; allowed are lower-case letters, digits and hyphens'.format([self])"
	SourceKeyspace string `json:"sourceKeyspace,omitempty"`

	// AllowForeignCluster allows a backup with another cluster ID than the cluster's: a
	// backup of another cluster, or of this one before an earlier restore.
	//
	// +optional
	AllowForeignCluster *bool `json:"allowForeignCluster,omitempty"`

	// RevisionBump is added to the backup's revision, and older revisions count as
	// compacted; 1000000000 when left out. Clients that watched the old cluster then
	// never see revisions go back. 0 keeps revision and history, and is not allowed with
	// mode InPlace. With that mode, the operator raises the bump if a keyspace other than
	// default could otherwise go back.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0 && self <= 1000000000000",messageExpression="'revisionBump is %s; allowed is 0 to 1000000000000'.format([self])"
	RevisionBump *int64 `json:"revisionBump,omitempty"`

	// PreRestoreBackup makes a backup of the present data before a restore with mode
	// InPlace, and stores it here. If that backup fails, the restore does not begin. If
	// the source is encrypted, so is this backup, and the Secret needs the key
	// recipients, too.
	//
	// +optional
	PreRestoreBackup *BackupDestination `json:"preRestoreBackup,omitempty"`
}

// RestoreSource is what is restored: exactly one of the four.
//
// +kubebuilder:validation:XValidation:rule="[has(self.backupRef), has(self.scheduleRef), has(self.artifact), has(self.etcdSnapshot)].filter(x, x).size() == 1",messageExpression="'source has %s of them; allowed is exactly one of backupRef, scheduleRef, artifact and etcdSnapshot'.format([[has(self.backupRef), has(self.scheduleRef), has(self.artifact), has(self.etcdSnapshot)].filter(x, x).size()])"
type RestoreSource struct {
	// BackupRef is a MetaStoreBackup of the same namespace.
	//
	// +optional
	BackupRef *BackupRef `json:"backupRef,omitempty"`

	// ScheduleRef is a MetaStoreBackupSchedule of the same namespace that has spec.changes. Its
	// archive of changes is restored, to the moment in until.
	//
	// +optional
	ScheduleRef *ScheduleRef `json:"scheduleRef,omitempty"`

	// Artifact is a stored backup that has no MetaStoreBackup in this namespace. With until, it is
	// an archive of changes.
	//
	// +optional
	Artifact *ArtifactSource `json:"artifact,omitempty"`

	// EtcdSnapshot is a file written by `etcdctl snapshot save`, from etcd v3.5 to v3.7
	// or MetaStore.
	//
	// +optional
	EtcdSnapshot *SnapshotFileSource `json:"etcdSnapshot,omitempty"`
}

// BackupRef names a MetaStoreBackup of the same namespace.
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
	// Name is the backup's folder below the destination's subPath or prefix:
	// NAMESPACE/CLUSTER/BACKUP/ID. The ID can be left out if there is only one backup
	// with these names. An archive of changes needs its whole name.
	//
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="!self.matches('(^|/)[.]{0,2}(/|$)|[[:cntrl:]]')",messageExpression="'artifact.name is %s; allowed is a relative path such as apps/store/nightly-1'.format([self])"
	Name string `json:"name"`
}

// SnapshotFileSource is a snapshot file in a destination.
type SnapshotFileSource struct {
	Destination BackupDestination `json:"destination"`
	// File is the path of the snapshot below the destination's subPath or prefix.
	//
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="!self.matches('(^|/)[.]{0,2}(/|$)|[[:cntrl:]]')",messageExpression="'etcdSnapshot.file is %s; allowed is a relative path such as etcd/snapshot.db'.format([self])"
	File string `json:"file"`
}

// RestoreStepName is the name of one step of a restore.
type RestoreStepName string

const (
	// RestoreStepPrepare waits for what the restore needs: cluster, source, Secrets.
	RestoreStepPrepare RestoreStepName = "Prepare"
	// RestoreStepVerify reads the whole artifact. Until it has, nothing is touched.
	RestoreStepVerify RestoreStepName = "Verify"
	// RestoreStepBackup makes the backup of the cluster as it is.
	RestoreStepBackup RestoreStepName = "Backup"
	// RestoreStepStop stops every member.
	RestoreStepStop RestoreStepName = "Stop"
	// RestoreStepFill fills the first member's volume.
	RestoreStepFill RestoreStepName = "Fill"
	// RestoreStepStart starts the first member, alone.
	RestoreStepStart RestoreStepName = "Start"
	// RestoreStepFinish deletes the old data from the first member's volume.
	RestoreStepFinish RestoreStepName = "Finish"
	// RestoreStepUndo puts the old data back.
	RestoreStepUndo RestoreStepName = "Undo"
	// RestoreStepLoad verifies the artifact, and replaces the contents of a keyspace (mode
	// Keyspace).
	RestoreStepLoad RestoreStepName = "Load"
	// RestoreStepRecover starts the cluster anew from a survivor (mode ForceNewCluster).
	RestoreStepRecover RestoreStepName = "Recover"
)

// RestoreStep is one step of a restore.
type RestoreStep struct {
	Name RestoreStepName `json:"name"`
	// StartedAt is when the step began.
	StartedAt metav1.Time `json:"startedAt"`
	// CompletedAt is when the step ended; absent while it goes on.
	//
	// +optional
	CompletedAt *metav1.Time `json:"completedAt,omitempty"`
}

// MetaStoreRestoreStatus says how far a restore is, and what was restored.
type MetaStoreRestoreStatus struct {
	// ObservedGeneration is the generation of the spec that this status belongs to.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// StartedAt is when the restore began.
	//
	// +optional
	StartedAt *metav1.Time `json:"startedAt,omitempty"`

	// CompletedAt is when the restore became Complete or Failed.
	//
	// +optional
	CompletedAt *metav1.Time `json:"completedAt,omitempty"`

	// Steps are the steps that have begun, in order.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	Steps []RestoreStep `json:"steps,omitempty"`

	// Manifest describes the backup that is restored; absent until it is verified.
	//
	// +optional
	Manifest *BackupManifest `json:"manifest,omitempty"`

	// RestoredUntil is the moment that was chosen from an archive of changes; absent until it is
	// verified, and for other sources.
	//
	// +optional
	RestoredUntil *Moment `json:"restoredUntil,omitempty"`

	// Revision is the revision that the restored cluster or keyspace begins with.
	//
	// +optional
	Revision int64 `json:"revision,omitempty"`

	// Conditions end with Complete or Failed being True. The message of Ready says how
	// the restore is going, or what it waits for.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}
