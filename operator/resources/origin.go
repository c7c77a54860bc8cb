package resources

import (
	"encoding/json"
	"regexp"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// AnnotationOrigin holds the Origin of a MetaStoreBackup or MetaStoreRestore as JSON.
	AnnotationOrigin = "metastore.io/origin"
	// labelVeleroRestore is set by Velero on every object that it restores.
	labelVeleroRestore = "velero.io/restore-name"
	// labelVeleroExclude keeps an object out of Velero's backups.
	labelVeleroExclude = "velero.io/exclude-from-backup"
)

// Origin identifies the original of a MetaStoreBackup or MetaStoreRestore, and repeats its result. Tools such as
// Velero recreate an object with its annotations, but with a new UID and no status. Such a copy would otherwise
// look like a new request. The operator writes the Origin before it starts any work for an object.
type Origin struct {
	Name string `json:"name"`
	// UID is the UID of the original. It is empty if the object is known to be a copy, but not of what.
	UID types.UID `json:"uid,omitempty"`
	// Outcome is the original's terminal condition, Complete or Failed, and Reason is that condition's reason. Both
	// are empty if the original had not finished.
	Outcome string `json:"outcome,omitempty"`
	Reason  string `json:"reason,omitempty"`
	// Request identifies what the original of a restore was to restore.
	Request string `json:"request,omitempty"`

	// The remaining fields are set only for backups.

	Namespace string `json:"namespace,omitempty"`
	// Home says where the object that owns the artifact lives, as KUBERNETES/NAMESPACE. KUBERNETES is the UID of the
	// namespace kube-system. Home is empty if the operator may not read that.
	Home string `json:"home,omitempty"`
	// Owner is the UID of the only object whose deletion may delete the artifact.
	Owner       types.UID                `json:"owner,omitempty"`
	Artifact    string                   `json:"artifact,omitempty"`
	CreatedAt   *metav1.Time             `json:"createdAt,omitempty"`
	CompletedAt *metav1.Time             `json:"completedAt,omitempty"`
	Manifest    *v1alpha1.BackupManifest `json:"manifest,omitempty"`
}

// OriginOfCopy returns the Origin of an object that is a copy of another one, and nil for an original. An object that
// was copied under another name is a new request, and so an original. observed says whether the object has a status.
func OriginOfCopy(o metav1.Object, observed bool) *Origin {
	text, recorded := o.GetAnnotations()[AnnotationOrigin]
	origin := &Origin{}
	if !recorded || json.Unmarshal([]byte(text), origin) != nil {
		// Older operators recorded no Origin, so only Velero's label reveals a copy of their objects.
		looksCopied := recorded || o.GetLabels()[labelVeleroRestore] != ""
		if !observed && looksCopied {
			return &Origin{Name: o.GetName()}
		}
		return nil
	}
	if origin.Name != o.GetName() || origin.UID == o.GetUID() {
		return nil
	}
	return origin
}

// OriginOfRestoreCopy returns the Origin of a restore that is a copy, and nil for an original.
func OriginOfRestoreCopy(r *v1alpha1.MetaStoreRestore) *Origin {
	return OriginOfCopy(r, len(r.Status.Conditions) > 0)
}

// OriginOfBackupCopy returns the Origin of a backup that is a copy, and nil for an original. Users can edit the
// annotation and the copy's spec, so an Origin whose artifact does not fit the spec is treated as unknown.
func OriginOfBackupCopy(b *v1alpha1.MetaStoreBackup) *Origin {
	origin := OriginOfCopy(b, len(b.Status.Conditions) > 0)
	if origin == nil || strings.HasSuffix(b.Status.Artifact, artifactID(b.UID)) {
		return nil
	}
	directory := backupDirectory(b, origin.Namespace)
	wellFormed := len(validation.IsDNS1123Label(origin.Namespace)) == 0 && uidPattern.MatchString(string(origin.UID))
	if !wellFormed {
		return &Origin{Name: b.Name}
	}
	if origin.Artifact != directory && origin.Artifact != directory+artifactID(origin.UID) {
		return &Origin{Name: b.Name}
	}
	return origin
}

var uidPattern = regexp.MustCompile(`^[0-9a-f-]+$`)

// OwnsArtifact reports whether the deletion of a backup may delete its artifact.
func OwnsArtifact(b *v1alpha1.MetaStoreBackup) bool {
	origin := OriginOfBackupCopy(b)
	return origin == nil || origin.Owner == b.UID
}

// BackupRequestedAt returns when a backup was created, or for a copy, when its original was.
func BackupRequestedAt(b *v1alpha1.MetaStoreBackup) metav1.Time {
	if origin := OriginOfBackupCopy(b); origin != nil && origin.CreatedAt != nil {
		return *origin.CreatedAt
	}
	return b.CreationTimestamp
}
