package controllertest

import (
	"fmt"
	"net/http"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	eventsv1 "k8s.io/api/events/v1"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/freeport"
)

var _ = Describe("Events and metrics", func() {
	It("report the operator's actions, and the metrics are removed with the cluster", happyPath, func(ctx SpecContext) {
		f := newFixture(ctx)
		url := f.startOperatorWithMetrics()
		f.create(1)
		f.awaitReady()
		f.scale(3)
		f.awaitReady()
		f.wipe("x-1")
		// The Ready condition may still predate the data loss.
		Eventually(func() string { return strings.Join(f.fake.ChangeLog(), ", ") }).WithTimeout(waitTimeout).
			Should(HaveSuffix("remove x-1, add x-1, promote x-1"))
		f.awaitReady()
		f.edit(func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Server = &v1alpha1.ServerSpec{SnapshotCount: ptr.To(int64(7000))}
		})
		f.awaitReady()

		By("events")
		for _, action := range []string{"ApplySet", "Promote", "Ready", "Remove", "DeleteVolume", "DeletePod", "MoveLeader"} {
			Eventually(f.clusterEvents).WithArguments(ctx).WithTimeout(waitTimeout).
				Should(ContainElement(HavePrefix("Normal "+action+" ")), action)
		}
		Eventually(f.clusterEvents).WithArguments(ctx).WithTimeout(waitTimeout).Should(ContainElement(
			"Normal Remove DataGone: member 1 found its data directory empty although it had started before; replacing the member"))

		By("metrics")
		Eventually(f.scrape).WithArguments(url).WithTimeout(waitTimeout).Should(SatisfyAll(
			HaveKeyWithValue("metastore_operator_repairs_total/reason=DataGone", 1.0),
			HaveKeyWithValue("metastore_operator_rolled_pods_total", 3.0),
			HaveKeyWithValue("metastore_operator_steps_total/action=AddLearner/failed=false/operation=ScaleOut", 2.0),
			HaveKeyWithValue("metastore_operator_steps_total/action=AddLearner/failed=false/operation=Replace", 1.0),
			HaveKeyWithValue("metastore_operator_condition_since_timestamp_seconds/condition=Ready/status=True", BeNumerically(">", 1e9)),
			Not(HaveKey(HavePrefix("metastore_operator_operation_since_timestamp_seconds"))),
		))
		c := f.cluster()
		Expect(kube.Delete(ctx, c)).To(Succeed())
		Eventually(f.scrape).WithArguments(url).WithTimeout(waitTimeout).Should(BeEmpty())
	})
})

// startOperatorWithMetrics starts an operator that sends its events to the API server, as in production, and
// returns its metrics URL.
func (f *fixture) startOperatorWithMetrics() (url string) {
	GinkgoHelper()
	address := freeport.On("127.0.0.1")
	mgr := newManager(operatorConfig, f.namespace, func(o *ctrl.Options) { o.Metrics.BindAddress = address })
	r := f.reconciler(mgr.GetClient(), mgr.GetAPIReader(), f.fake)
	r.EventRecorder = mgr.GetEventRecorder("metastore-operator")
	f.run(mgr, r)
	return "http://" + address + "/metrics"
}

// clusterEvents returns the cluster's events from the API server.
func (f *fixture) clusterEvents(ctx SpecContext) []string {
	list := &eventsv1.EventList{}
	Expect(kube.List(ctx, list, client.InNamespace(f.namespace))).To(Succeed())
	var out []string
	for _, e := range list.Items {
		if e.Regarding.Kind == v1alpha1.KindMetaStoreCluster && e.Regarding.Name == f.name {
			out = append(out, fmt.Sprintf("%s %s %s: %s", e.Type, e.Action, e.Reason, e.Note))
		}
	}
	return out
}

// scrape returns the operator's own series for this cluster, keyed by name and labels.
func (f *fixture) scrape(g Gomega, url string) map[string]float64 {
	resp, err := http.Get(url)
	g.Expect(err).NotTo(HaveOccurred())
	defer resp.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(resp.Body)
	g.Expect(err).NotTo(HaveOccurred())
	out := map[string]float64{}
	for name, family := range families {
		if !strings.HasPrefix(name, "metastore_operator_") {
			continue
		}
		for _, m := range family.Metric {
			key, inNamespace := name, false
			for _, l := range m.Label {
				switch {
				case l.GetName() == "namespace":
					inNamespace = l.GetValue() == f.namespace
				case l.GetName() != "cluster":
					key += "/" + l.GetName() + "=" + l.GetValue()
				}
			}
			if inNamespace {
				out[key] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return out
}
