package completed

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// When the list of completed requests on the PVCs is full, the oldest request must be dropped and the newest
// kept, regardless of which PVCs list them.
func TestOldestRequestsAreDroppedFirst(t *testing.T) {
	listing := func(ids []string) *corev1.PersistentVolumeClaim {
		return &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{annotationCompletedRequests: strings.Join(ids, " ")}},
		}
	}
	var ids []string
	for i := range maxRecordedRequestIDs + 1 {
		ids = append(ids, fmt.Sprint("restore/", i))
	}
	pvcs := []*corev1.PersistentVolumeClaim{listing(ids[1:]), listing(ids[:maxRecordedRequestIDs])}
	want := strings.Join(ids[1:], " ")
	for range 2 {
		for _, c := range pvcs {
			if all := RequestIDs(pvcs...); PVCMissesRequestIDs(c, all) {
				patch := map[string]any{}
				Annotate(patch, all)
				c.Annotations[annotationCompletedRequests] = fmt.Sprint(patch[annotationCompletedRequests])
			}
		}
	}
	for i, c := range pvcs {
		if got := c.Annotations[annotationCompletedRequests]; got != want {
			t.Errorf("claim %d lists %s", i, got)
		}
	}
}

// The annotation that marks a keyspace as bootstrapped is valid only for one object UID. The keyspace still
// counts as bootstrapped if the object is replaced without its annotations.
func TestIsBootstrapped(t *testing.T) {
	k := &v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{UID: "one"}}
	if !IsKeyspaceBootstrapped(k) {
		t.Error("a keyspace without a restore waits for one")
	}
	k.Spec.Bootstrap = &v1alpha1.KeyspaceBootstrap{Restore: "r"}
	if IsKeyspaceBootstrapped(k) {
		t.Error("a new keyspace has begun")
	}
	patch := map[string]any{}
	MarkKeyspaceBootstrapped(patch, k)
	k.Annotations = map[string]string{annotationKeyspaceBootstrapped: fmt.Sprint(patch[annotationKeyspaceBootstrapped])}
	if !IsKeyspaceBootstrapped(k) {
		t.Error("the note has no effect")
	}
	another := k.DeepCopy()
	if another.UID = "two"; IsKeyspaceBootstrapped(another) {
		t.Error("another object with a copy of the note has begun")
	}
	k.Annotations = nil
	if k.Status.SecretName = "s"; !IsKeyspaceBootstrapped(k) {
		t.Error("a keyspace whose clients have a Secret waits for its restore")
	}
}

func TestRestoreIsRecognizedByTheLocationOfItsSource(t *testing.T) {
	restoreFrom := func(bucket, secret string) *v1alpha1.MetaStoreRestore {
		r := &v1alpha1.MetaStoreRestore{ObjectMeta: metav1.ObjectMeta{Name: "back"}}
		r.Spec.Source = &v1alpha1.RestoreSource{Artifact: &v1alpha1.ArtifactSource{Name: "a/b/c"}}
		r.Spec.Source.Artifact.Destination.ObjectStore = &v1alpha1.ObjectStoreDestination{
			Endpoint: "https://s3.test", Bucket: bucket, CredentialsSecretRef: &v1alpha1.SecretRef{Name: secret},
		}
		return r
	}
	recorded := AppendRestore(nil, restoreFrom("backups", "one"))
	if !ContainsRestore(recorded, restoreFrom("backups", "two")) {
		t.Error("the restore runs again with another Secret")
	}
	if ContainsRestore(recorded, restoreFrom("other", "one")) {
		t.Error("a restore from another bucket is skipped")
	}
	const older = "restore/back/2b01e6ef" // as recorded by 0.3.0
	if !ContainsRestore([]string{older}, restoreFrom("backups", "one")) || !slices.Contains(recorded, older) {
		t.Errorf("got the IDs %v, want %s among them", recorded, older)
	}
}

func TestRestoreFromACloudIsRecognizedByItsLocation(t *testing.T) {
	for name, destination := range map[string]func(place string, secret *v1alpha1.SecretRef) v1alpha1.BackupDestination{
		"Azure": func(place string, secret *v1alpha1.SecretRef) v1alpha1.BackupDestination {
			return v1alpha1.BackupDestination{
				AzureBlob: &v1alpha1.AzureBlobDestination{
					Account: place, Container: "backups", CredentialsSecretRef: secret,
				},
			}
		},
		"GCS": func(place string, secret *v1alpha1.SecretRef) v1alpha1.BackupDestination {
			return v1alpha1.BackupDestination{
				GCS: &v1alpha1.GCSDestination{Bucket: place, CredentialsSecretRef: secret},
			}
		},
	} {
		restoreFrom := func(place, secret string) *v1alpha1.MetaStoreRestore {
			r := &v1alpha1.MetaStoreRestore{ObjectMeta: metav1.ObjectMeta{Name: "back"}}
			r.Spec.Source = &v1alpha1.RestoreSource{Artifact: &v1alpha1.ArtifactSource{Name: "a/b/c"}}
			r.Spec.Source.Artifact.Destination = destination(place, &v1alpha1.SecretRef{Name: secret})
			return r
		}
		recorded := AppendRestore(nil, restoreFrom("backups", "one"))
		if !ContainsRestore(recorded, restoreFrom("backups", "two")) {
			t.Errorf("%s: the restore runs again with another Secret", name)
		}
		if ContainsRestore(recorded, restoreFrom("other", "one")) {
			t.Errorf("%s: a restore from another location is skipped", name)
		}
	}
}
