package controllertest

import (
	"slices"
	"strconv"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/metrics"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/backup"
)

// These labels and annotations are stored in the API server. Later releases must still read them, so the
// suite uses literals instead of the production constants.
const (
	labelInstance  = "app.kubernetes.io/instance"
	labelComponent = "app.kubernetes.io/component"

	annotationMember   = "metastore.io/member-id"
	annotationPeerTLS  = "metastore.io/peer-tls"
	annotationToken    = "metastore.io/cluster-token"
	annotationRequests = "metastore.io/carried-out"
	annotationRecovery = "metastore.io/recovery"
)

// formatID formats an ID as the status does.
func formatID(id uint64) string { return strconv.FormatUint(id, 16) }

func parseMember(id string) member.ID {
	GinkgoHelper()
	n, err := strconv.ParseUint(id, 16, 64)
	Expect(err).NotTo(HaveOccurred())
	return member.ID(n)
}

// readyCondition returns the pod's Ready condition, or nil.
func readyCondition(p *corev1.Pod) *corev1.PodCondition {
	i := slices.IndexFunc(p.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady })
	if i < 0 {
		return nil
	}
	return &p.Status.Conditions[i]
}

// outcomeOf returns the outcome of a backup, or "" if it has not finished.
func outcomeOf(b *v1alpha1.MetaStoreBackup) backup.Outcome {
	for _, outcome := range []backup.Outcome{backup.OutcomeComplete, backup.OutcomeFailed} {
		if meta.IsStatusConditionTrue(b.Status.Conditions, string(outcome)) {
			return outcome
		}
	}
	return ""
}

// hasRestoreFinalizer reports whether a restore still has its finalizer.
func hasRestoreFinalizer(r *v1alpha1.MetaStoreRestore) bool {
	return slices.Contains(r.Finalizers, v1alpha1.FinalizerRestore)
}

// metric returns the values of a counter or a gauge in the fixture's namespace, by the value
// of one of its labels.
func (f *fixture) metric(name, label string) map[string]float64 {
	GinkgoHelper()
	families, err := metrics.Registry.Gather()
	Expect(err).NotTo(HaveOccurred())
	out := map[string]float64{}
	for _, family := range families {
		if family.GetName() != name {
			continue
		}
		for _, m := range family.GetMetric() {
			labels := map[string]string{}
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			if labels["namespace"] == f.namespace {
				out[labels[label]] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return out
}
