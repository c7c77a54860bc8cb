package v1alpha1

// UpdateStrategy determines how members are restarted to apply a change.
//
// +kubebuilder:validation:Enum=RollingUpdate;OnDelete
type UpdateStrategy string

const (
	// UpdateRolling restarts the members one at a time, the leader last.
	UpdateRolling UpdateStrategy = "RollingUpdate"
	// UpdateOnDelete leaves outdated pods running until the user deletes them.
	UpdateOnDelete UpdateStrategy = "OnDelete"
)

// UpdateSpec configures how changes are rolled out to members.
type UpdateSpec struct {
	// Strategy determines how members are restarted after a change. RollingUpdate (default) restarts one at a
	// time, the leader last. OnDelete waits for you to delete the pods. Either way, a broken outdated pod is
	// replaced immediately.
	//
	// +optional
	Strategy UpdateStrategy `json:"strategy,omitempty"`

	// MinReadySeconds is how long a restarted member must be ready before the next is restarted. Defaults to
	// 0, or to 30 if the pod template has sidecars.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 0 && self <= 3600",messageExpression="'update.minReadySeconds is %s; must be between 0 and 3600'.format([self])"
	MinReadySeconds *int32 `json:"minReadySeconds,omitempty"`

	// PreUpdateBackup takes and retains a backup before any member is restarted with a new image. If the
	// backup fails, the update is blocked. Broken members are replaced without waiting for it.
	//
	// +optional
	PreUpdateBackup *BackupSettings `json:"preUpdateBackup,omitempty"`

	// FinishUpgrade finalizes an upgrade when set to the version that all members run (status.version). This
	// enables that version's features and prevents a rollback. The field can stay set: a later upgrade is not
	// finalized until you change it.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=128
	FinishUpgrade string `json:"finishUpgrade,omitempty"`
}

// FinalizerBackup keeps a MetaStoreCluster with deletionPolicy Delete or BackupThenDelete until the operator
// has handled the deletion and any final backup is complete.
const FinalizerBackup = "metastore.io/backup-then-delete"

// DeletionPolicy determines what happens to the volumes when a cluster is deleted.
//
// +kubebuilder:validation:Enum=Retain;Delete;BackupThenDelete
type DeletionPolicy string

const (
	// DeletionRetain keeps the volumes for a new cluster with the same name.
	DeletionRetain DeletionPolicy = "Retain"
	// DeletionDelete deletes the volumes with the cluster.
	DeletionDelete DeletionPolicy = "Delete"
	// DeletionBackup deletes the volumes after a final backup. The cluster serves until then. If the backup
	// fails, deletion is blocked and the status gives the reason, until the user changes the policy.
	DeletionBackup DeletionPolicy = "BackupThenDelete"
)

// BootstrapSpec specifies a cluster's initial data.
type BootstrapSpec struct {
	// Restore is the name of a MetaStoreRestore with mode NewCluster in the same namespace, which must
	// reference this cluster. The first member starts once its volume is restored.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=50
	Restore string `json:"restore"`
}
