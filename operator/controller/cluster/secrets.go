package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// firstProblemRecorder keeps the message of the first problem that is reported to it. problemMessage is empty
// if none was reported.
type firstProblemRecorder struct{ problemMessage string }

func (c *firstProblemRecorder) reportProblem(format string, args ...any) {
	if c.problemMessage == "" {
		c.problemMessage = fmt.Sprintf(format, args...)
	}
}

// getSecret reads a Secret directly from the API server, because Secret data is never cached. It returns nil
// if the Secret does not exist.
func (r *Reconciler) getSecret(ctx context.Context, o *observedCluster, name string) (*corev1.Secret, error) {
	return kube.GetOrNil(ctx, r.APIReader, o.cluster, name, &corev1.Secret{})
}

// getUserProvidedSecret returns the Secret that a field of the spec references. If the Secret cannot be used,
// it reports a problem and returns nil.
func (r *Reconciler) getUserProvidedSecret(
	ctx context.Context, o *observedCluster, ref *v1alpha1.SecretRef, field string, problems *firstProblemRecorder,
) (*corev1.Secret, error) {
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
// normally equal to name, but is a fallback name if another cluster already uses name.
//
// If the name is taken by a Secret that the operator does not manage, actualName is empty and the conflict is
// added to problems. Adopting that Secret would cause it to be deleted with the cluster.
func (r *Reconciler) getManagedSecret(
	ctx context.Context, o *observedCluster, name string, problems *firstProblemRecorder,
) (s *corev1.Secret, actualName string, err error) {
	s, actualName, err = kube.GetClusterSecret(ctx, r.APIReader, o.cluster, name)
	if s == nil || err != nil {
		return nil, actualName, err
	}
	owner := metav1.GetControllerOf(s)
	owned := owner != nil && owner.UID == o.cluster.UID
	adoptable := owner == nil && s.Labels[kube.LabelManagedBy] == resources.FieldManager
	if owned || adoptable {
		r.queueSecretLabelRepair(o, s)
		return s, actualName, nil
	}
	problems.reportProblem("Secret %s already exists and is not managed by the operator, which needs that name for this cluster; copy its "+
		"contents to another Secret and delete it", actualName)
	return nil, "", nil
}

// queueSecretLabelRepair queues a Secret to be reapplied if its labels or inherited annotations are out of
// date. It leaves the data as it is; an update of the data that is queued later in the same reconcile takes
// precedence.
func (r *Reconciler) queueSecretLabelRepair(o *observedCluster, s *corev1.Secret) {
	data, annotations := kube.OperatorOwnedSecretContent(s)
	desired := r.newResourceBuilder(o).Secret(s.Name, s.Type, data, s.ResourceVersion)
	desired.Annotations = annotations
	resources.UpdateInheritedMetadata(desired, o.cluster.Spec.InheritedMetadata)
	// queueSecretForApply copies the owner references from the existing Secret.
	desired.OwnerReferences = nil
	o.ownerRefsBySecretName[s.Name] = s.OwnerReferences
	labelsDiffer := !labels.SelectorFromValidatedSet(desired.Labels).Matches(labels.Set(s.Labels))
	if kube.FirstUnownedFieldPath(desired, s) != "" || !maps.Equal(desired.Annotations, annotations) || labelsDiffer {
		o.queueSecretForApply(desired)
	}
}

// queueSecretForApply queues a Secret to be applied. An existing Secret keeps its owner references, because
// some Kubernetes clusters let only users with delete permission change them, and the operator may lack it.
func (o *observedCluster) queueSecretForApply(s *corev1.Secret) {
	if owners, exists := o.ownerRefsBySecretName[s.Name]; exists {
		s.OwnerReferences = owners
	}
	o.queueObjectForApply("Secret/"+s.Name, s)
}

// secretValue returns the value of a key as a string, or "" if the Secret is nil or lacks the key.
func secretValue(s *corev1.Secret, key string) string {
	if s == nil {
		return ""
	}
	return string(s.Data[key])
}

// secretResourceVersion returns the resource version of a Secret, or "" if it is nil.
func secretResourceVersion(s *corev1.Secret) string {
	if s == nil {
		return ""
	}
	return s.ResourceVersion
}
