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

// operatorCertificate is the name of the operator's certificate, alongside the client and peer certificates.
const operatorCertificate = "operator"

// fromCertManager returns the Secret that cert-manager has issued for a port, or nil if there is none yet. It
// queues the Certificate if that is missing or out of date.
func (r *Reconciler) fromCertManager(ctx context.Context, o *observation, e resources.End, source *v1alpha1.CertManagerSource) (*corev1.Secret, error) {
	commonName, usage := o.issuedFor(e)
	return r.certificate(ctx, o, r.builder(o).Certificate(string(e), commonName, r.serverNames(o, e),
		slices.Contains(usage, x509.ExtKeyUsageServerAuth), slices.Contains(usage, x509.ExtKeyUsageClientAuth), source.IssuerRef))
}

// operatorFromCertManager is like fromCertManager, for the certificate that the operator presents to members.
func (r *Reconciler) operatorFromCertManager(ctx context.Context, o *observation, source *v1alpha1.CertManagerSource) (*corev1.Secret, error) {
	return r.certificate(ctx, o, r.builder(o).Certificate(operatorCertificate, resources.ClientCommonName(o.cluster.Name), nil, false, true, source.IssuerRef))
}

func (r *Reconciler) certificate(ctx context.Context, o *observation, wanted *unstructured.Unstructured) (*corev1.Secret, error) {
	live := &unstructured.Unstructured{}
	live.SetGroupVersionKind(resources.CertificateKind)
	err := r.Live.Get(ctx, client.ObjectKeyFromObject(wanted), live)
	switch {
	case meta.IsNoMatchError(err):
		o.tls.complain("spec.tls uses certManager as a source, but the kind %s is not installed; install cert-manager, or choose another source", resources.CertificateKind.GroupKind())
		return nil, nil
	case client.IgnoreNotFound(err) != nil:
		return nil, fmt.Errorf("get Certificate %s: %w", wanted.GetName(), err)
	case err != nil:
		o.wantObject("Certificate/"+wanted.GetName(), kube.Stamp(wanted))
		return nil, nil
	}
	if !isOurs(live, o.cluster) {
		o.tls.complain("Certificate %s already exists and is not managed by the operator, which needs that name for this cluster; "+
			"rename the Certificate or the cluster", wanted.GetName())
		return nil, nil
	}
	r.want(o, "Certificate/", kube.Stamp(wanted), live.DeepCopy())
	said, failed := readiness(live)
	o.tls.said[wanted.GetName()] = said
	s, err := r.secret(ctx, o, wanted.GetName())
	if s == nil && err == nil {
		if o.tls.trouble == "" && !failed {
			o.tls.issuingUntil = live.GetCreationTimestamp().Add(r.Limits.ObjectTimeout)
		}
		o.tls.complain("cert-manager has not issued Secret %s yet; Certificate %s reports: %s", wanted.GetName(), wanted.GetName(), said)
	}
	return s, err
}

// certificateMessage returns the status message of a cert-manager Certificate. If the last request failed,
// the cause is in the Issuing condition, which is then False; the Ready condition only says that something is
// missing.
func readiness(certificate *unstructured.Unstructured) (said string, failed bool) {
	all, _, _ := unstructured.NestedSlice(certificate.Object, "status", "conditions")
	said = "nothing"
	for _, c := range all {
		fields, _ := c.(map[string]any)
		switch {
		case fields["type"] == "Issuing" && fields["status"] == "False":
			return fmt.Sprint(fields["message"]), true
		case fields["type"] == "Ready":
			said = fmt.Sprint(fields["message"])
		}
	}
	return said, false
}
