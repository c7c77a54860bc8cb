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

// firstProblemRecorder keeps the message of the first problem that is reported to it. problem is empty if
// there is none.
type firstProblem struct{ problem string }

func (c *firstProblem) reportProblem(format string, args ...any) {
	if c.problem == "" {
		c.problem = fmt.Sprintf(format, args...)
	}
}

// getSecret reads a Secret directly from the API server, because Secret data is never cached. It returns nil
// if the Secret does not exist.
func (r *Reconciler) getSecret(ctx context.Context, o *observation, name string) (*corev1.Secret, error) {
	return kube.Fetch(ctx, r.Live, o.cluster, name, &corev1.Secret{})
}

// getUserProvidedSecret returns the Secret that a field of the spec references. If the Secret cannot be used,
// it reports a problem and returns nil.
func (r *Reconciler) userSecret(ctx context.Context, o *observation, ref *v1alpha1.SecretRef, field string, problems *firstProblem) (*corev1.Secret, error) {
	s, err := r.getSecret(ctx, o, ref.Name)
	switch {
	case err != nil:
		return nil, err
	case s == nil:
		problems.reportProblem("%s references Secret %s, which does not exist; create it, or reference another Secret", field, ref.Name)
		return nil, nil
	case slices.Contains(managedSecretNames(o.cluster), ref.Name):
		problems.reportProblem("%s references Secret %s, which is managed by the operator; reference another Secret", field, ref.Name)
		return nil, nil
	}
	return s, nil
}

// getManagedSecret returns a Secret that the operator manages, or nil if it does not exist yet. actualName is
// the name that the Secret has or will have. If an unmanaged Secret has that name, actualName is empty and a
// problem is reported. The operator must not adopt that Secret, because it would then be deleted with the
// cluster.
func (r *Reconciler) managedSecret(ctx context.Context, o *observation, name string, problems *firstProblem) (s *corev1.Secret, actualName string, err error) {
	s, actualName, err = kube.ClusterSecret(ctx, r.Live, o.cluster, name)
	if s == nil || err != nil {
		return nil, actualName, err
	}
	owner := metav1.GetControllerOf(s)
	if owner != nil && owner.UID == o.cluster.UID || owner == nil && s.Labels[kube.LabelManagedBy] == resources.FieldManager {
		r.restoreLabels(o, s)
		return s, actualName, nil
	}
	problems.reportProblem("Secret %s already exists and is not managed by the operator, which needs that name for this cluster; copy its "+
		"contents to another Secret and delete it", actualName)
	return nil, "", nil
}

// queueSecretLabelRepair queues a managed Secret for applying if someone has changed its labels. The Secret's
// data is checked where it is used; if the data must change too, that update supersedes this one.
func (r *Reconciler) restoreLabels(o *observation, s *corev1.Secret) {
	data, annotations := kube.OwnedSecret(s)
	desired := r.builder(o).Secret(s.Name, s.Type, data, s.ResourceVersion)
	desired.Annotations, desired.OwnerReferences = annotations, nil // queueSecret preserves the existing owners
	o.secretOwners[s.Name] = s.OwnerReferences
	if kube.LostField(desired, s) != "" {
		o.queueSecret(desired)
	}
}

// queueSecretForApply queues a Secret for applying. An existing Secret keeps its owner references, because
// some Kubernetes clusters require delete permission to change them.
func (o *observation) queueSecret(s *corev1.Secret) {
	if owners, exists := o.secretOwners[s.Name]; exists {
		s.OwnerReferences = owners
	}
	o.queueObject("Secret/"+s.Name, s)
}

// secretValue returns the value of a key as a string, or "" if the Secret is nil or lacks the key.
func secretValue(s *corev1.Secret, key string) string {
	if s == nil {
		return ""
	}
	return string(s.Data[key])
}

// secretResourceVersion returns the resource version of a Secret, or "" if it is nil.
func secretVersion(s *corev1.Secret) string {
	if s == nil {
		return ""
	}
	return s.ResourceVersion
}
