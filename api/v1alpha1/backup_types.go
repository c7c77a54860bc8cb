package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// KindMetaStoreBackup is the kind of a MetaStoreBackup.
const KindMetaStoreBackup = "MetaStoreBackup"

// LabelPurpose is set on a MetaStoreBackup that the operator created automatically for a MetaStoreCluster.
// Its value is the reason for the backup.
const LabelPurpose = "metastore.io/purpose"

// AnnotationAdoptArtifact, set to "true" on a MetaStoreBackup that was recreated in another namespace or Kubernetes
// cluster, confirms that the original is gone. Its deletionPolicy then applies to the artifact. The operator removes
// the annotation.
const AnnotationAdoptArtifact = "metastore.io/adopt-artifact"

// FinalizerArtifact keeps a MetaStoreBackup with deletionPolicy Delete until its artifact is deleted, or
// deletion has failed for 15 minutes.
const FinalizerArtifact = "metastore.io/backup-artifact"

// MetaStoreBackup is one backup of a MetaStoreCluster or of a single MetaStoreKeyspace. It always ends as
// Complete or Failed.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:shortName=msb,categories=all
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Cluster",type=string,JSONPath=`.spec.clusterRef.name`
// +kubebuilder:printcolumn:name="Complete",type=string,JSONPath=`.status.conditions[?(@.type=="Complete")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Revision",type=integer,JSONPath=`.status.manifest.revision`
// +kubebuilder:printcolumn:name="Bytes",type=integer,JSONPath=`.status.manifest.storedBytes`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Keyspace",type=string,JSONPath=`.spec.keyspaceRef.name`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].message`,description="The current state, and the next step"
// +kubebuilder:validation:XValidation:rule="size(self.metadata.name) <= 100",messageExpression="'metadata.name is %s; must be at most 100 characters'.format([self.metadata.name])"
type MetaStoreBackup struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +kubebuilder:validation:XValidation:rule="self == oldSelf",messageExpression="'the spec of the backup of %s cannot be changed; create another backup'.format([has(oldSelf.clusterRef) ? oldSelf.clusterRef.name : oldSelf.keyspaceRef.name])"
	Spec MetaStoreBackupSpec `json:"spec"`
	// Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
	// consider a new object ready.
	//
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status MetaStoreBackupStatus `json:"status,omitempty"`
}

// MetaStoreBackupList is a list of MetaStoreBackups.
//
// +kubebuilder:object:root=true
type MetaStoreBackupList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []MetaStoreBackup `json:"items"`
}

// BackupCompression is the compression algorithm of a backup.
//
// +kubebuilder:validation:Enum=Zstd;None
type BackupCompression string

const (
	BackupCompressionZstd BackupCompression = "Zstd"
	BackupCompressionNone BackupCompression = "None"
)

// BackupVerification is how a backup is verified before it is marked complete.
//
// +kubebuilder:validation:Enum=Checksum;RestoreTest
type BackupVerification string

const (
	// VerifyChecksum reads the artifact back and compares checksums.
	VerifyChecksum BackupVerification = "Checksum"
	// VerifyRestoreTest also starts a temporary server from the artifact and compares hashes.
	VerifyRestoreTest BackupVerification = "RestoreTest"
)

// ArtifactPolicy determines what happens to the artifact when its MetaStoreBackup is deleted.
//
// +kubebuilder:validation:Enum=Retain;Delete
type ArtifactPolicy string

const (
	// ArtifactRetain keeps the artifact. A restore can reference it by destination and name.
	ArtifactRetain ArtifactPolicy = "Retain"
	// ArtifactDelete deletes the artifact, provided that another complete backup of the cluster or keyspace
	// remains or the TTL has expired. If the destination is unreachable, the MetaStoreBackup is deleted
	// anyway after 15 minutes, and an event reports the leftover artifact.
	ArtifactDelete ArtifactPolicy = "Delete"
)

// ClusterRef references a MetaStoreCluster in the same namespace.
type ClusterRef struct {
	// Name of the MetaStoreCluster.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=50
	Name string `json:"name"`
}

// KeyspaceRef references a MetaStoreKeyspace in the same namespace.
type KeyspaceRef struct {
	// Name of the MetaStoreKeyspace.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=100
	Name string `json:"name"`
}

// BackupSettings specifies where and how a backup is stored.
type BackupSettings struct {
	Destination BackupDestination `json:"destination"`

	// Compression of the artifact. Defaults to Zstd.
	//
	// +optional
	Compression BackupCompression `json:"compression,omitempty"`

	// Encryption of the artifact. Defaults to none.
	//
	// +optional
	Encryption *BackupEncryption `json:"encryption,omitempty"`

	// Verify is how the backup is verified before it is marked complete. Checksum (default) reads the
	// artifact back and compares checksums. RestoreTest also starts a temporary server from it and compares
	// hashes.
	//
	// +optional
	Verify BackupVerification `json:"verify,omitempty"`

	// ActiveDeadlineSeconds is the time from creation after which an unfinished backup fails. Defaults to
	// 3600.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 10 && self <= 604800",messageExpression="'activeDeadlineSeconds is %s; must be between 10 and 604800'.format([self])"
	ActiveDeadlineSeconds *int64 `json:"activeDeadlineSeconds,omitempty"`

	// BackoffLimit is the number of retries after transient failures. Defaults to 3.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0 && self <= 20",messageExpression="'backoffLimit is %s; must be between 0 and 20'.format([self])"
	BackoffLimit *int32 `json:"backoffLimit,omitempty"`

	// Resources are the requests and limits of the backup container. Defaults to none.
	//
	// +optional
	Resources *MemberResources `json:"resources,omitempty"`

	// Scheduling selects the nodes for the backup's Jobs, and for a schedule's archiver.
	//
	// +optional
	Scheduling *JobScheduling `json:"scheduling,omitempty"`
}

// MetaStoreBackupSpec specifies what to back up, and how.
//
// +kubebuilder:validation:XValidation:rule="has(self.clusterRef) != has(self.keyspaceRef)",messageExpression="'a backup has %s; must have exactly one of clusterRef and keyspaceRef'.format([has(self.clusterRef) ? 'clusterRef and keyspaceRef' : 'neither'])"
type MetaStoreBackupSpec struct {
	// ClusterRef is the cluster to back up, with all its keyspaces, in the same namespace. The snapshot is
	// taken from a follower if possible.
	//
	// +optional
	ClusterRef ClusterRef `json:"clusterRef,omitzero"`

	// KeyspaceRef is a single keyspace to back up, in the same namespace. Its cluster may be in another
	// namespace.
	//
	// +optional
	KeyspaceRef *KeyspaceRef `json:"keyspaceRef,omitempty"`

	BackupSettings `json:",inline"`

	// TTLSecondsAfterFinished is how long a finished MetaStoreBackup is kept; forever if unset.
	// deletionPolicy applies to its data.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0",messageExpression="'ttlSecondsAfterFinished is %s; must be at least 0'.format([self])"
	TTLSecondsAfterFinished *int32 `json:"ttlSecondsAfterFinished,omitempty"`

	// DeletionPolicy determines what happens to the artifact when the MetaStoreBackup is deleted. Retain
	// (default) keeps it; a restore can reference it by destination and name. Delete deletes it, unless it is
	// the last complete backup of the cluster or keyspace and ttlSecondsAfterFinished has not expired, or the
	// destination is unreachable for 15 minutes. An event reports any artifact left behind.
	//
	// +optional
	DeletionPolicy ArtifactPolicy `json:"deletionPolicy,omitempty"`
}

// MetaStoreBackupStatus is the progress and result of a backup.
type MetaStoreBackupStatus struct {
	// ObservedGeneration is the generation of the spec that this status reflects.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// StartedAt is when the first attempt started.
	//
	// +optional
	StartedAt *metav1.Time `json:"startedAt,omitempty"`

	// CompletedAt is when the backup became Complete or Failed.
	//
	// +optional
	CompletedAt *metav1.Time `json:"completedAt,omitempty"`

	// Artifact is the backup's directory in the destination, below subPath if set:
	// NAMESPACE/CLUSTER/BACKUP/ID or NAMESPACE/KEYSPACE/BACKUP/ID. ID is a prefix of the MetaStoreBackup's
	// UID; older operators omitted it.
	//
	// +optional
	Artifact string `json:"artifact,omitempty"`

	// Location is the URL of the artifact: pvc://CLAIM/ARTIFACT, or BUCKET/PREFIX/ARTIFACT after s3://,
	// azblob:// or gs://.
	//
	// +optional
	Location string `json:"location,omitempty"`

	// Image is the server image used to create the artifact and later to delete it.
	//
	// +optional
	Image string `json:"image,omitempty"`

	// Manifest describes the artifact. It is set once the backup is complete.
	//
	// +optional
	Manifest *BackupManifest `json:"manifest,omitempty"`

	// Conditions of the backup. Complete or Failed eventually becomes True. The message of Ready reports
	// progress.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// BackupManifest describes a backup artifact.
type BackupManifest struct {
	// Format is the version of the storage format.
	Format int32 `json:"format"`
	// CreatedAt is when the snapshot was started.
	CreatedAt metav1.Time `json:"createdAt"`
	// ClusterID is the hexadecimal ID of the source cluster. Each keyspace has its own ID.
	//
	// +optional
	ClusterID string `json:"clusterID,omitempty"`
	// MemberID is the hexadecimal ID of the member that provided the snapshot.
	//
	// +optional
	MemberID string `json:"memberID,omitempty"`
	// Version of the server that took the snapshot.
	//
	// +optional
	Version string `json:"version,omitempty"`
	// Revision is the latest revision in the backup.
	Revision int64 `json:"revision"`
	// CompactRevision is the revision of the last compaction, or 0 if there was none.
	//
	// +optional
	CompactRevision int64 `json:"compactRevision,omitempty"`
	// RaftIndex is the index of the last Raft entry in the backup.
	//
	// +optional
	RaftIndex int64 `json:"raftIndex,omitempty"`
	// RaftTerm is the term of the last Raft entry in the backup.
	//
	// +optional
	RaftTerm int64 `json:"raftTerm,omitempty"`
	// Keys is the number of keys in the backup.
	//
	// +optional
	Keys int64 `json:"keys,omitempty"`
	// Hash is the key-value hash at the backup's revision, as in etcd's HashKV.
	//
	// +optional
	Hash int64 `json:"hash,omitempty"`
	// SnapshotBytes is the size of the snapshot before compression and encryption.
	//
	// +optional
	SnapshotBytes int64 `json:"snapshotBytes,omitempty"`
	// StoredBytes is the size of the stored snapshot.
	//
	// +optional
	StoredBytes int64 `json:"storedBytes,omitempty"`
	// SnapshotSHA256 is the hexadecimal checksum of the snapshot before compression and encryption.
	//
	// +optional
	SnapshotSHA256 string `json:"snapshotSHA256,omitempty"`
	// StoredSHA256 is the hexadecimal checksum of the stored snapshot.
	//
	// +optional
	StoredSHA256 string `json:"storedSHA256,omitempty"`
	// Compression is zstd or none.
	//
	// +optional
	Compression string `json:"compression,omitempty"`
	// Encryption is "age", or empty if unencrypted.
	//
	// +optional
	Encryption string `json:"encryption,omitempty"`
	// Verified is the verification method: checksum or restore-test.
	//
	// +optional
	Verified string `json:"verified,omitempty"`
}
