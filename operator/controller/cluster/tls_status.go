package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

var certificateExpiryGauge = prometheus.NewGaugeVec(prometheus.GaugeOpts{
	Name: "metastore_operator_certificate_not_after_timestamp_seconds",
	Help: "Unix time at which a cluster's certificate expires. The certificate label is client or peer (presented by members), " +
		"operator, client-ca or peer-ca.",
}, []string{"namespace", "cluster", "certificate"})

// tlsStatus returns status.tls, or nil without TLS.
func (o *observedCluster) tlsStatus() *v1alpha1.TLSStatus {
	if o.cluster.Spec.TLS == nil && !o.anyPodUsesTLS() {
		return nil
	}
	s := &v1alpha1.TLSStatus{
		Modes: resources.TLSModesFromAnnotations(nil), Certificates: o.tls.certificateStatuses(), Administrators: o.adminCAEnforced(),
	}
	if o.statefulSet != nil {
		s.Modes = resources.TLSModesFromAnnotations(o.statefulSet.Spec.Template.Annotations)
	}
	return s
}

// anyPodUsesTLS reports whether any pod or the pod template uses TLS.
func (o *observedCluster) anyPodUsesTLS() bool {
	return slices.ContainsFunc(o.tlsModesInUse(), func(m v1alpha1.TLSModes) bool { return m != resources.TLSModesFromAnnotations(nil) })
}

// certPEMsByName returns the PEM-encoded certificates in use, by name.
func (t *tlsState) certPEMsByName() map[string][]byte {
	pems := map[string][]byte{"operator": t.operatorClientCert.Cert}
	for _, e := range clientAndPeerCertRoles {
		pems[string(e)] = t.mountedCertsByRole[e].Cert
		if t.caSecret != nil {
			pems[string(e)+"-ca"] = t.caSecret.Data[e.CACertDataKey()]
		}
	}
	maps.DeleteFunc(pems, func(_ string, text []byte) bool { return pki.NotAfter(text).IsZero() })
	return pems
}

// certificateStatuses returns the status of the certificates in use, sorted by name.
func (t *tlsState) certificateStatuses() []v1alpha1.CertificateStatus {
	var out []v1alpha1.CertificateStatus
	for name, text := range t.certPEMsByName() {
		out = append(out, v1alpha1.CertificateStatus{Name: name, NotAfter: metav1.NewTime(pki.NotAfter(text))})
	}
	slices.SortFunc(out, func(a, b v1alpha1.CertificateStatus) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// firstExpiringCertificate returns the certificate that expires first, among those that have expired or are
// overdue for renewal. The name is empty if there is none.
func (t *tlsState) firstExpiringCertificate(now time.Time) v1alpha1.CertificateStatus {
	var out v1alpha1.CertificateStatus
	pems := t.certPEMsByName()
	for _, c := range t.certificateStatuses() {
		if !pki.ExpiresSoon(pems[c.Name], now) {
			continue
		}
		if out.Name == "" || c.NotAfter.Before(&out.NotAfter) {
			out = c
		}
	}
	return out
}

// reportCertificateExpiry sets the certificate expiry metrics. It emits a warning event once for each
// certificate that TLSReady reports as expiring or expired.
func (r *Reconciler) reportCertificateExpiry(o *observedCluster, updated *v1alpha1.MetaStoreCluster) {
	unused := map[string]bool{"operator": true}
	for _, e := range clientAndPeerCertRoles {
		unused[string(e)] = true
		unused[string(e)+"-ca"] = true
	}
	if updated.Status.TLS != nil {
		for _, c := range updated.Status.TLS.Certificates {
			certificateExpiryGauge.WithLabelValues(o.cluster.Namespace, o.cluster.Name, c.Name).Set(float64(c.NotAfter.Unix()))
			delete(unused, c.Name)
		}
	}
	for name := range unused {
		certificateExpiryGauge.DeleteLabelValues(o.cluster.Namespace, o.cluster.Name, name)
	}
	previous := meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionTLSReady)
	current := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionTLSReady)
	if current == nil {
		return
	}
	needsRenewal := current.Reason == v1alpha1.ReasonCertificateExpiring ||
		current.Reason == v1alpha1.ReasonCertificateExpired
	changed := previous == nil || stripCauseFromMessage(previous.Message) != stripCauseFromMessage(current.Message)
	if needsRenewal && changed {
		r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, current.Reason, "Certificates", "%s", current.Message)
	}
}

// tlsReadyCondition returns the TLSReady condition. ok is false without TLS. Certificate problems take
// precedence over a pending change of TLS modes.
func (o *observedCluster) tlsReadyCondition() (c metav1.Condition, ok bool) {
	if o.tlsStatus() == nil {
		return metav1.Condition{}, false
	}
	desired := resources.TLSModesFromAnnotations(nil)
	expiring := o.tls.firstExpiringCertificate(o.now)
	if m := desiredTLSModes(o.cluster); m.Client != "" {
		desired.Client = m.Client
	}
	if m := desiredTLSModes(o.cluster); m.Peer != "" {
		desired.Peer = m.Peer
	}
	expiry := expiring.NotAfter.UTC().Format(time.RFC3339)
	switch {
	case expiring.Name != "" && !o.now.Before(expiring.NotAfter.Time):
		return kube.FalseCondition(v1alpha1.ReasonCertificateExpired,
			fmt.Sprintf("the certificate %q expired at %s%s", expiring.Name, expiry, o.formatTLSProblemSuffix())), true
	case o.tls.problemMessage != "":
		return kube.FalseCondition(v1alpha1.ReasonCertificatesMissing, o.tls.problemMessage), true
	case o.statefulSet == nil || slices.ContainsFunc(o.tlsModesInUse(), func(m v1alpha1.TLSModes) bool { return m != desired }):
		return kube.FalseCondition(v1alpha1.ReasonTLSModesDiffer,
			fmt.Sprintf("switching the members to client TLS mode %s and peer TLS mode %s", desired.Client, desired.Peer)), true
	case expiring.Name != "":
		return kube.TrueCondition(v1alpha1.ReasonCertificateExpiring,
			fmt.Sprintf("the certificate %q expires at %s and has not been renewed", expiring.Name, expiry)), true
	}
	message := "members use client TLS mode " + string(desired.Client) + " and peer TLS mode " + string(desired.Peer)
	if name := resources.ClientSecretName(o.cluster.Name); o.tls.clientSecretName != "" && o.tls.clientSecretName != name {
		message += fmt.Sprintf("; the client credentials are in Secret %s, because %s belongs to another cluster",
			o.tls.clientSecretName, name)
	}
	return kube.TrueCondition(v1alpha1.ReasonCertificatesValid, message), true
}

func (o *observedCluster) formatTLSProblemSuffix() string {
	if o.tls.problemMessage == "" {
		return ""
	}
	return ": " + o.tls.problemMessage
}

// stripCauseFromMessage returns a condition message up to its first ": ". The cause that follows may change
// on every reconcile, and must not trigger a new event.
func stripCauseFromMessage(message string) string {
	message, _, _ = strings.Cut(message, ": ")
	return message
}
