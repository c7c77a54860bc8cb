// Package inputs resolves everything that a pod needs to back up a cluster or a keyspace: the destination
// PVC, the referenced Secrets, and the members' endpoints and credentials. Without this check, a pod with a
// missing input would stay pending, with the cause visible only in its events.
//
// The package only reads. Package backup uses it for Jobs, and package schedule for the archiver.
package inputs

import (
	"context"
	"crypto/sha256"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// Query describes the backup or schedule whose inputs are resolved.
type Search struct {
	// Cached reads from the cache, and Live directly from the API server.
	Cached, Live client.Reader
	// Owner is the object that contains Spec. Path is the field path of Spec, for use in messages.
	Owner client.Object
	Spec  *v1alpha1.MetaStoreBackupSpec
	Path  string
	// Cluster is nil if the cluster does not exist, and for a keyspace.
	Cluster *v1alpha1.MetaStoreCluster
	// LongRunning is true for an archiver. It gets endpoints that rarely change, and needs no age identity.
	Lasting bool
}

// Result holds the inputs that a Query has resolved.
type Found struct {
	// Blocker, if not nil, is the first reason why the pod cannot work now.
	Hindrance *backup.Hindrance
	// Members describes how the pod connects to the members. It is complete only if Blocker is nil.
	Members resources.Members
	// Keyspace is nil if the keyspace does not exist, and for a cluster.
	Keyspace *v1alpha1.MetaStoreKeyspace
	// PVC is the destination PVC, or nil. If it does not exist, PVCMissing is true if the operator should
	// create it, and PVCGone otherwise.
	Claim                   *corev1.PersistentVolumeClaim
	ClaimMissing, ClaimGone bool
	// SecretsHash changes with the passwords, keys and CAs that a pod reads only at startup.
	Version string
	// RecipientsHash identifies the age recipients, which are public keys. It is set whenever their Secret
	// exists, even if there is a blocker.
	RecipientsHash string
}

// Find resolves all inputs.
func (s Search) Find(ctx context.Context) (Found, error) {
	f := &finder{Search: s}
	err := f.findAll(ctx)
	return f.Found, err
}

// FindPVC resolves only the destination PVC.
func (s Search) FindClaim(ctx context.Context) (Found, error) {
	f := &finder{Search: s}
	err := f.findClaim(ctx)
	return f.Found, err
}

// finder accumulates the Result of one Query.
type finder struct {
	Search
	Found
}

func (f *finder) findAll(ctx context.Context) error {
	keyspace := f.Spec.KeyspaceRef
	if f.Cluster == nil && keyspace == nil {
		f.hinder(true, "ClusterMissing", "MetaStoreCluster %s does not exist; create it, or reference another one in %s.clusterRef", f.Spec.ClusterRef.Name, f.Path)
	}
	if err := f.findClaim(ctx); err != nil {
		return err
	}
	if err := f.findSecrets(ctx); err != nil || f.Hindrance != nil {
		return err
	}
	if keyspace != nil {
		return f.findKeyspace(ctx, keyspace.Name)
	}
	if c := meta.FindStatusCondition(f.Cluster.Status.Conditions, v1alpha1.ConditionAvailable); c == nil || c.Status == metav1.ConditionFalse {
		why := "it has not started serving yet"
		if c != nil {
			why = c.Message
		}
		f.hinder(false, "ClusterNotAvailable", "Cluster %s cannot be backed up now: %s", f.Cluster.Name, why)
		return nil
	}
	return f.findMembers(ctx)
}

// block records why the pod cannot work, unless a reason is already recorded.
func (f *finder) hinder(input bool, reason, format string, args ...any) {
	if f.Hindrance == nil {
		f.Hindrance = &backup.Hindrance{Reason: reason, Message: fmt.Sprintf(format, args...), Input: input}
	}
}

func (f *finder) findClaim(ctx context.Context) (err error) {
	d := f.Spec.Destination.PVC
	if d == nil {
		return nil
	}
	f.Claim, err = kube.Fetch(ctx, f.Live, f.Owner, d.ClaimName, &corev1.PersistentVolumeClaim{})
	switch claim := f.Claim; {
	case err != nil:
		return err
	case claim != nil && claim.DeletionTimestamp != nil:
		f.hinder(true, "ClaimDeleting", "PersistentVolumeClaim %s is being deleted; reference another one in %s.destination.pvc", d.ClaimName, f.Path)
	case claim != nil && claim.Status.Phase == corev1.ClaimLost:
		f.hinder(true, "ClaimLost", "PersistentVolumeClaim %s has lost its volume; reference another one in %s.destination.pvc", d.ClaimName, f.Path)
	case claim != nil:
	case d.Create != nil && f.Owner.GetDeletionTimestamp() == nil:
		f.ClaimMissing = true
	default:
		f.ClaimGone = true
		f.hinder(true, "ClaimMissing", "PersistentVolumeClaim %s does not exist; create it, reference another one in "+
			"%s.destination.pvc, or set that field's create option", d.ClaimName, f.Path)
	}
	return nil
}

// requiredSecret is a Secret that the spec references, with the keys that it must have.
type wantedSecret struct {
	field, name string
	keys        []string
}

func (f *finder) wantedSecrets() []wantedSecret {
	var out []wantedSecret
	if s := f.Spec.Destination.ObjectStore; s != nil {
		if s.CredentialsSecretRef != nil {
			out = append(out, wantedSecret{f.Path + ".destination.objectStore.credentialsSecretRef", s.CredentialsSecretRef.Name,
				[]string{v1alpha1.StoreKeyAccessKeyID, v1alpha1.StoreKeySecretAccessKey}})
		}
		if s.CASecretRef != nil {
			out = append(out, wantedSecret{f.Path + ".destination.objectStore.caSecretRef", s.CASecretRef.Name, []string{v1alpha1.StoreKeyCA}})
		}
		if p := s.Proxy; p != nil && p.URLSecretRef != nil {
			out = append(out, wantedSecret{f.Path + ".destination.objectStore.proxy.urlSecretRef", p.URLSecretRef.Name, []string{v1alpha1.StoreKeyProxyURL}})
		}
	}
	if e := f.Spec.Encryption; e != nil {
		keys := []string{v1alpha1.EncryptionKeyRecipients}
		if f.Spec.Verify == v1alpha1.VerifyRestoreTest && !f.Lasting {
			keys = append(keys, v1alpha1.EncryptionKeyIdentity)
		}
		out = append(out, wantedSecret{f.Path + ".encryption.secretRef", e.SecretRef.Name, keys})
	}
	return out
}

func (f *finder) findSecrets(ctx context.Context) error {
	for _, wanted := range f.wantedSecrets() {
		s, err := f.secret(ctx, wanted.name)
		if err != nil {
			return err
		}
		if s == nil {
			f.hinder(true, "SecretMissing", "%s references Secret %s, which does not exist; create it, or reference another one", wanted.field, wanted.name)
			continue
		}
		f.noteSecret(s)
		for _, key := range wanted.keys {
			if key == v1alpha1.EncryptionKeyRecipients {
				f.RecipientsHash = fmt.Sprintf("%.8x", sha256.Sum256(s.Data[key]))
			}
			if len(s.Data[key]) == 0 {
				f.hinder(true, "SecretInvalid", "Secret %s, referenced by %s, has no key %s; add it", wanted.name, wanted.field, key)
			}
		}
	}
	return nil
}

// getSecret reads a Secret from the API server, because Secret data is never cached. It returns nil if the
// Secret does not exist.
func (f *finder) secret(ctx context.Context, name string) (*corev1.Secret, error) {
	return kube.Fetch(ctx, f.Live, f.Owner, name, &corev1.Secret{})
}

// hashSecretVersion mixes a Secret's resource version into SecretsHash. The content is not hashed, because
// anyone who can read pods sees the hash and could guess a password from it.
func (f *finder) noteSecret(s *corev1.Secret) { f.notePublic([]byte(s.ResourceVersion)) }

// hashPublicData mixes non-confidential data into SecretsHash.
func (f *finder) notePublic(content []byte) {
	f.Version = fmt.Sprintf("%.8x", sha256.Sum256(append([]byte(f.Version), content...)))
}
