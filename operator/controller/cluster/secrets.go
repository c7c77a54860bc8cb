package cluster

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// complaints keeps the first problem, as a sentence; empty: there is none.
type complaints struct{ trouble string }

func (c *complaints) complain(format string, args ...any) {
	if c.trouble == "" {
		c.trouble = fmt.Sprintf(format, args...)
	}
}

// secret reads a Secret from the API server, since no cache holds keys; nil when there is
// none.
func (r *Reconciler) secret(ctx context.Context, o *observation, name string) (*corev1.Secret, error) {
	return kube.Fetch(ctx, r.Live, o.cluster, name, &corev1.Secret{})
}

// userSecret is a Secret that the user names in a field of the spec; nil, with a complaint,
// when it cannot be used.
func (r *Reconciler) userSecret(ctx context.Context, o *observation, ref *v1alpha1.SecretRef, field string, to *complaints) (*corev1.Secret, error) {
	s, err := r.secret(ctx, o, ref.Name)
	switch {
	case err != nil:
		return nil, err
	case s == nil:
		to.complain("%s names Secret %s, which does not exist; make it, or name another", field, ref.Name)
		return nil, nil
	case slices.Contains(ownSecrets(o.cluster), ref.Name):
		to.complain("%s names Secret %s, which the operator writes itself; name another", field, ref.Name)
		return nil, nil
	}
	return s, nil
}

// ownSecret returns a Secret that the operator writes; nil if there is none yet. used is its
// present or future name. If a foreign Secret has this name, used is empty, and there is a
// complaint. The operator must not take over the foreign Secret, because it would then be
// deleted together with the cluster.
func (r *Reconciler) ownSecret(ctx context.Context, o *observation, name string, to *complaints) (s *corev1.Secret, used string, err error) {
	s, used, err = kube.ClusterSecret(ctx, r.Live, o.cluster, name)
	if s == nil || err != nil {
		return nil, used, err
	}
	owner := metav1.GetControllerOf(s)
	if owner != nil && owner.UID == o.cluster.UID || owner == nil && s.Labels[kube.LabelManagedBy] == resources.FieldManager {
		r.restoreLabels(o, s)
		return s, used, nil
	}
	to.complain("Secret %s exists and is not the operator's, which needs that name for this cluster; keep what is in it under another name, and delete it", used)
	return nil, "", nil
}

// restoreLabels applies one of the operator's Secrets again if somebody has changed its labels. Its
// data are checked where they are used. If they have to change, too, that version of the Secret
// replaces this one.
func (r *Reconciler) restoreLabels(o *observation, s *corev1.Secret) {
	data, annotations := kube.OwnedSecret(s)
	wanted := r.builder(o).Secret(s.Name, s.Type, data, s.ResourceVersion)
	wanted.Annotations, wanted.OwnerReferences = annotations, nil // whoever has set the owners, wantSecret keeps them
	o.owners[s.Name] = s.OwnerReferences
	if kube.LostField(wanted, s) != "" {
		o.wantSecret(wanted)
	}
}

// wantSecret notes a Secret that has to be applied. An existing one keeps its owners: in some
// Kubernetes clusters, only those who may delete a Secret may change them.
func (o *observation) wantSecret(s *corev1.Secret) {
	if owners, exists := o.owners[s.Name]; exists {
		s.OwnerReferences = owners
	}
	o.wantObject("Secret/"+s.Name, s)
}

// textOf is the value of a key as text; empty without the key or the Secret.
func textOf(s *corev1.Secret, key string) string {
	if s == nil {
		return ""
	}
	return string(s.Data[key])
}

// versionOf is the resource version of a Secret; empty without one.
func versionOf(s *corev1.Secret) string {
	if s == nil {
		return ""
	}
	return s.ResourceVersion
}
