package cluster

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// operatorCertificateName identifies the operator's own client certificate in the names of cert-manager
// Certificates, as "client" and "peer" identify the members' certificates.
const operatorCertificateName = "operator"

// certManagerSecretForPort returns the Secret that cert-manager has issued for the members' client or peer
// port, or nil if there is none yet. If the Certificate resource is missing or out of date, it is queued to
// be applied.
func (r *Reconciler) certManagerSecretForPort(
	ctx context.Context, o *observedCluster, e resources.CertRole, source *v1alpha1.CertManagerSource,
) (*corev1.Secret, error) {
	commonName, usage := o.certSubjectAndKeyUsages(e)
	return r.ensureCertManagerCertificate(ctx, o,
		r.newResourceBuilder(o).CertManagerCertificate(string(e), commonName, r.certificateDNSNames(o, e),
			slices.Contains(usage, x509.ExtKeyUsageServerAuth), slices.Contains(usage, x509.ExtKeyUsageClientAuth), source.IssuerRef))
}

// certManagerOperatorSecret returns the Secret that cert-manager has issued for the operator's client
// certificate, or nil if there is none yet. If the Certificate resource is missing or out of date, it is
// queued to be applied.
func (r *Reconciler) certManagerOperatorSecret(
	ctx context.Context, o *observedCluster, source *v1alpha1.CertManagerSource,
) (*corev1.Secret, error) {
	return r.ensureCertManagerCertificate(ctx, o, r.newResourceBuilder(o).
		CertManagerCertificate(operatorCertificateName, resources.ClientCommonName(o.cluster.Name), nil, false, true, source.IssuerRef))
}

func (r *Reconciler) ensureCertManagerCertificate(
	ctx context.Context, o *observedCluster, desired *unstructured.Unstructured,
) (*corev1.Secret, error) {
	live := &unstructured.Unstructured{}
	live.SetGroupVersionKind(resources.CertManagerCertificateGVK)
	err := r.APIReader.Get(ctx, client.ObjectKeyFromObject(desired), live)
	switch {
	case meta.IsNoMatchError(err):
		o.tls.reportProblem("spec.tls uses certManager as a source, but the kind %s is not installed; "+
			"install cert-manager, or choose another source", resources.CertManagerCertificateGVK.GroupKind())
		return nil, nil
	case client.IgnoreNotFound(err) != nil:
		return nil, fmt.Errorf("get Certificate %s: %w", desired.GetName(), err)
	case err != nil:
		o.queueObjectForApply("Certificate/"+desired.GetName(), kube.WithContentHashAnnotation(desired))
		return nil, nil
	}
	if !isManagedByOperator(live, o.cluster) {
		o.tls.reportProblem("Certificate %s already exists and is not managed by the operator, which needs that name for this cluster; "+
			"rename the Certificate or the cluster", desired.GetName())
		return nil, nil
	}
	r.queueApplyIfChanged(o, "Certificate/", kube.WithContentHashAnnotation(desired), live.DeepCopy())
	certMessage, failed := certificateStatusMessage(live)
	o.tls.statusMessageByCertName[desired.GetName()] = certMessage
	s, err := r.getSecret(ctx, o, desired.GetName())
	if s == nil && err == nil {
		if o.tls.problemMessage == "" && !failed {
			o.tls.certIssuanceDeadline = live.GetCreationTimestamp().Add(r.PlannerLimits.ObjectCreateDeleteTimeout)
		}
		o.tls.reportProblem("cert-manager has not issued Secret %s yet; Certificate %s reports: %s", desired.GetName(),
			desired.GetName(), certMessage)
	}
	return s, err
}

// certificateStatusMessage returns the status message of a cert-manager Certificate. If the last request
// failed, the cause is in the Issuing condition, which is then False; the Ready condition only says that
// something is missing.
func certificateStatusMessage(certificate *unstructured.Unstructured) (certMessage string, failed bool) {
	all, _, _ := unstructured.NestedSlice(certificate.Object, "status", "conditions")
	certMessage = "nothing"
	for _, c := range all {
		fields, _ := c.(map[string]any)
		switch {
		case fields["type"] == "Issuing" && fields["status"] == "False":
			return fmt.Sprint(fields["message"]), true
		case fields["type"] == "Ready":
			certMessage = fmt.Sprint(fields["message"])
		}
	}
	return certMessage, false
}
