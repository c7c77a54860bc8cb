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
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

const reasonExpired = "CertificateExpired"

var certificateEnds = prometheus.NewGaugeVec(prometheus.GaugeOpts{
	Name: "metastore_operator_certificate_not_after_timestamp_seconds",
	Help: "Unix time at which a cluster's certificate expires. The certificate label is client or peer (presented by members), " +
		"operator, client-ca or peer-ca.",
}, []string{"namespace", "cluster", "certificate"})

// tlsStatus returns status.tls, or nil without TLS.
func (o *observation) tlsStatus() *v1alpha1.TLSStatus {
	if o.cluster.Spec.TLS == nil && !o.anyTLS() {
		return nil
	}
	s := &v1alpha1.TLSStatus{Modes: resources.Modes(nil), Certificates: o.tls.certificates(), Administrators: o.onlyAdministrators()}
	if o.set != nil {
		s.Modes = resources.Modes(o.set.Spec.Template.Annotations)
	}
	return s
}

// anyTLS reports whether any pod or the pod template uses TLS.
func (o *observation) anyTLS() bool {
	return slices.ContainsFunc(o.modesInUse(), func(m v1alpha1.TLSModes) bool { return m != resources.Modes(nil) })
}

// pems returns the PEM-encoded certificates in use, by name.
func (t *tlsFacts) pems() map[string][]byte {
	pems := map[string][]byte{"operator": t.operator.Cert}
	for _, e := range bothEnds {
		pems[string(e)] = t.ends[e].Cert
		if t.authority != nil {
			pems[string(e)+"-ca"] = t.authority.Data[e.AuthorityKey()]
		}
	}
	maps.DeleteFunc(pems, func(_ string, text []byte) bool { return pki.NotAfter(text).IsZero() })
	return pems
}

// certificates returns the status of the certificates in use, sorted by name.
func (t *tlsFacts) certificates() []v1alpha1.CertificateStatus {
	var out []v1alpha1.CertificateStatus
	for name, text := range t.pems() {
		out = append(out, v1alpha1.CertificateStatus{Name: name, NotAfter: metav1.NewTime(pki.NotAfter(text))})
	}
	slices.SortFunc(out, func(a, b v1alpha1.CertificateStatus) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// firstExpiring returns the certificate that expires first, among those that have expired or are overdue for
// renewal. The name is empty if there is none.
func (t *tlsFacts) soonest(now time.Time) v1alpha1.CertificateStatus {
	var out v1alpha1.CertificateStatus
	pems := t.pems()
	for _, c := range t.certificates() {
		if pki.Ending(pems[c.Name], now) && (out.Name == "" || c.NotAfter.Before(&out.NotAfter)) {
			out = c
		}
	}
	return out
}

// reportCertificates sets the certificate expiry metrics. It emits a warning event once for each certificate
// that TLSReady reports as expiring or expired.
func (r *Reconciler) reportCertificates(o *observation, updated *v1alpha1.MetaStoreCluster) {
	gone := map[string]bool{"operator": true}
	for _, e := range bothEnds {
		gone[string(e)], gone[string(e)+"-ca"] = true, true
	}
	if updated.Status.TLS != nil {
		for _, c := range updated.Status.TLS.Certificates {
			certificateEnds.WithLabelValues(o.cluster.Namespace, o.cluster.Name, c.Name).Set(float64(c.NotAfter.Unix()))
			delete(gone, c.Name)
		}
	}
	for name := range gone {
		certificateEnds.DeleteLabelValues(o.cluster.Namespace, o.cluster.Name, name)
	}
	was := meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionTLSReady)
	is := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionTLSReady)
	if is != nil && (is.Reason == plan.ReasonExpiring || is.Reason == reasonExpired) && (was == nil || withoutCause(was.Message) != withoutCause(is.Message)) {
		r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, is.Reason, "Certificates", "%s", is.Message)
	}
}

// tlsReady returns the TLSReady condition. ok is false without TLS. Certificate problems take precedence over
// a pending change of TLS modes.
func (o *observation) tlsReady() (c metav1.Condition, ok bool) {
	if o.tlsStatus() == nil {
		return metav1.Condition{}, false
	}
	wanted, soonest := resources.Modes(nil), o.tls.soonest(o.now)
	if m := wantedModes(o.cluster); m.Client != "" {
		wanted.Client = m.Client
	}
	if m := wantedModes(o.cluster); m.Peer != "" {
		wanted.Peer = m.Peer
	}
	end := soonest.NotAfter.UTC().Format(time.RFC3339)
	switch {
	case soonest.Name != "" && !o.now.Before(soonest.NotAfter.Time):
		return kube.False(reasonExpired, fmt.Sprintf("the certificate %q expired at %s%s", soonest.Name, end, o.because())), true
	case o.tls.trouble != "":
		return kube.False(plan.ReasonCertificates, o.tls.trouble), true
	case o.set == nil || slices.ContainsFunc(o.modesInUse(), func(m v1alpha1.TLSModes) bool { return m != wanted }):
		return kube.False("ModesDiffer", fmt.Sprintf("switching the members to client TLS mode %s and peer TLS mode %s", wanted.Client, wanted.Peer)), true
	case soonest.Name != "":
		return kube.True(plan.ReasonExpiring, fmt.Sprintf("the certificate %q expires at %s and has not been renewed", soonest.Name, end)), true
	}
	message := "members use client TLS mode " + string(wanted.Client) + " and peer TLS mode " + string(wanted.Peer)
	if name := resources.ClientSecretName(o.cluster.Name); o.tls.shown != "" && o.tls.shown != name {
		message += fmt.Sprintf("; the client credentials are in Secret %s, because %s belongs to another cluster", o.tls.shown, name)
	}
	return kube.True("CertificatesHold", message), true
}

func (o *observation) because() string {
	if o.tls.trouble == "" {
		return ""
	}
	return ": " + o.tls.trouble
}

// withoutCause strips the trailing cause from a message, because the cause may change on every reconcile.
func withoutCause(message string) string {
	message, _, _ = strings.Cut(message, ": ")
	return message
}
