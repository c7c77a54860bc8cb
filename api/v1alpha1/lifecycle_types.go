package v1alpha1

// UpdateStrategy says who restarts members for a change.
//
// +kubebuilder:validation:Enum=RollingUpdate;OnDelete
type UpdateStrategy string

const (
	// UpdateRolling restarts one member after the other, the leader last.
	UpdateRolling UpdateStrategy = "RollingUpdate"
	// UpdateOnDelete leaves pods of an older revision until somebody deletes them.
	UpdateOnDelete UpdateStrategy = "OnDelete"
)

// UpdateSpec says how a change reaches the members that run.
type UpdateSpec struct {
	// Strategy says who restarts the members after a change. RollingUpdate, the default,
	// restarts one after the other, the leader last. OnDelete waits until you delete
	// their pods. Either way, an outdated pod that does not work is replaced at once.
	//
	// +optional
	Strategy UpdateStrategy `json:"strategy,omitempty"`

	// MinReadySeconds is how long a restarted member must have been ready before
	// the next is restarted; 0 when left out.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0 && self <= 3600",messageExpression="'update.minReadySeconds is %s; allowed is 0 to 3600'.format([self])"
	MinReadySeconds *int32 `json:"minReadySeconds,omitempty"`

	// PreUpdateBackup makes a backup before the first member is restarted with another
	// image, and keeps it. If the backup fails, the members keep their image. Members
	// that do not work are replaced without waiting for it.
	//
	// +optional
	PreUpdateBackup *BackupSettings `json:"preUpdateBackup,omitempty"`

	// FinishUpgrade is the version whose upgrade the operator finishes once all members run it,
	// as in status.version. The cluster then uses that version's features, and cannot be rolled
	// back. The field has no effect on any other version, so it can stay in the manifest: the next
	// upgrade can be rolled back until you change it.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=128
	FinishUpgrade string `json:"finishUpgrade,omitempty"`
}

// FinalizerBackup keeps a MetaStoreCluster with deletionPolicy Delete or BackupThenDelete
// until the operator has seen its deletion, and its last backup is complete.
const FinalizerBackup = "metastore.io/backup-then-delete"

// DeletionPolicy says what happens to the volumes when a cluster is deleted.
//
// +kubebuilder:validation:Enum=Retain;Delete;BackupThenDelete
type DeletionPolicy string

const (
	// DeletionRetain keeps the volumes; a new cluster of the same name continues with them.
	DeletionRetain DeletionPolicy = "Retain"
	// DeletionDelete deletes the volumes with the cluster.
	DeletionDelete DeletionPolicy = "Delete"
	// DeletionBackup deletes the volumes after a last backup is complete. The cluster serves
	// until then. If it cannot be backed up, it stays and says why, until the user chooses
	// another policy.
	DeletionBackup DeletionPolicy = "BackupThenDelete"
)

// BootstrapSpec says how a cluster begins.
type BootstrapSpec struct {
	// Restore is the name of a MetaStoreRestore of mode NewCluster in the same
	// namespace, which has to name this cluster. The first member starts once the
	// restore has filled its volume.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=50
	Restore string `json:"restore"`
}
