// Package inputs looks for everything that a pod needs to back up a cluster or a keyspace: the
// destination's claim, Secrets, and the addresses and credentials of the members. Without this
// search, the pod would wait for a Secret or a claim, and only its own events would say so.
//
// It only reads. Package backup calls it for Jobs, and package schedule for the pod that stores
// changes.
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

// Search says whose inputs are looked for.
type Search struct {
	// Cached reads from caches, and Live from the API server.
	Cached, Live client.Reader
	// Owner is the object that has Spec. Path is where it has it, for messages.
	Owner client.Object
	Spec  *v1alpha1.MetaStoreBackupSpec
	Path  string
	// Cluster is nil when it does not exist, and for a keyspace.
	Cluster *v1alpha1.MetaStoreCluster
	// Lasting is for a pod that runs all the time. It gets addresses that rarely change, and needs
	// no age identity.
	Lasting bool
}

// Found is the result of a Search.
type Found struct {
	// Hindrance is the first reason why no pod can work now; nil if one can.
	Hindrance *backup.Hindrance
	// Members is how the pod reaches the members. It is complete only without a hindrance.
	Members resources.Members
	// Keyspace is nil when it was not found, and for a cluster.
	Keyspace *v1alpha1.MetaStoreKeyspace
	// Claim is the destination's claim; nil if there is none. Then ClaimMissing says that it has to
	// be made, and ClaimGone that nobody will make it.
	Claim                   *corev1.PersistentVolumeClaim
	ClaimMissing, ClaimGone bool
	// Version changes with the passwords, keys and authorities that a pod reads only at its start.
	Version string
	// RecipientsHash identifies the age recipients, which are public keys. It is set whenever their
	// Secret exists, also with a hindrance.
	RecipientsHash string
}

// Find looks for all inputs.
func (s Search) Find(ctx context.Context) (Found, error) {
	f := &finder{Search: s}
	err := f.findAll(ctx)
	return f.Found, err
}

// FindClaim looks for the destination's claim alone.
func (s Search) FindClaim(ctx context.Context) (Found, error) {
	f := &finder{Search: s}
	err := f.findClaim(ctx)
	return f.Found, err
}

// finder is one Search while it runs.
type finder struct {
	Search
	Found
}

func (f *finder) findAll(ctx context.Context) error {
	keyspace := f.Spec.KeyspaceRef
	if f.Cluster == nil && keyspace == nil {
		f.hinder(true, "ClusterMissing", "MetaStoreCluster %s does not exist; make it, or name another in %s.clusterRef", f.Spec.ClusterRef.Name, f.Path)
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
		why := "it has not served yet"
		if c != nil {
			why = c.Message
		}
		f.hinder(false, "ClusterNotAvailable", "cluster %s cannot be backed up now: %s", f.Cluster.Name, why)
		return nil
	}
	return f.findMembers(ctx)
}

// hinder notes the first reason why no pod can work.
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
		f.hinder(true, "ClaimDeleting", "PersistentVolumeClaim %s is being deleted; name another in %s.destination.pvc", d.ClaimName, f.Path)
	case claim != nil && claim.Status.Phase == corev1.ClaimLost:
		f.hinder(true, "ClaimLost", "PersistentVolumeClaim %s has lost its volume; name another in %s.destination.pvc", d.ClaimName, f.Path)
	case claim != nil:
	case d.Create != nil && f.Owner.GetDeletionTimestamp() == nil:
		f.ClaimMissing = true
	default:
		f.ClaimGone = true
		f.hinder(true, "ClaimMissing", "PersistentVolumeClaim %s does not exist; make it, name another in %s.destination.pvc, or have it made by create", d.ClaimName, f.Path)
	}
	return nil
}

// wantedSecret is a Secret named in the spec, with its required keys.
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
			f.hinder(true, "SecretMissing", "%s names Secret %s, which does not exist; make it, or name another", wanted.field, wanted.name)
			continue
		}
		f.noteSecret(s)
		for _, key := range wanted.keys {
			if key == v1alpha1.EncryptionKeyRecipients {
				f.RecipientsHash = fmt.Sprintf("%.8x", sha256.Sum256(s.Data[key]))
			}
			if len(s.Data[key]) == 0 {
				f.hinder(true, "SecretInvalid", "Secret %s of %s has no %s; add it under that key", wanted.name, wanted.field, key)
			}
		}
	}
	return nil
}

// secret reads a Secret from the API server, since no cache holds its content; nil when there
// is none.
func (f *finder) secret(ctx context.Context, name string) (*corev1.Secret, error) {
	return kube.Fetch(ctx, f.Live, f.Owner, name, &corev1.Secret{})
}

// noteSecret makes Version depend on a Secret, but not on its content. Everybody who can read pods
// sees Version, and could guess a password from its hash.
func (f *finder) noteSecret(s *corev1.Secret) { f.notePublic([]byte(s.ResourceVersion)) }

// notePublic makes Version depend on something that everybody may know.
func (f *finder) notePublic(content []byte) {
	f.Version = fmt.Sprintf("%.8x", sha256.Sum256(append([]byte(f.Version), content...)))
}
