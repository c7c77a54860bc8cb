package controllertest

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/freeport"
)

var (
	scaleOperators = flag.String("scale.operators", "",
		"operator binaries to measure in turn, separated by commas; each may follow variables, as in GOMEMLIMIT=200MiB /path")
	scaleClusters  = flag.Int("scale.clusters", 200, "clusters in the measurement")
	scaleKeyspaces = flag.Int("scale.keyspaces", 2000,
		"keyspaces in the measurement, each with a schedule and 7 backups; at least one per cluster")
	scaleMembers = flag.Int("scale.members", 3, "members of each cluster in the measurement")
	scaleWindow  = flag.Duration("scale.window", 5*time.Minute,
		"length of the steady phase; every keyspace is reconciled once in 5 minutes")
)

// `make operator-scale` runs this spec. The operator binary, the API server and the StatefulSet controller
// are real. The kubelet and the members are fakes, and no backup runs.
var _ = Describe("An operator at scale", func() {
	if *scaleOperators == "" {
		return
	}
	It("is measured", func(ctx SpecContext) {
		Expect(*scaleKeyspaces).To(BeNumerically(">=", *scaleClusters), "keyspaces")
		operators := strings.Split(*scaleOperators, ",")
		fleet := newFleet(ctx, *scaleClusters, *scaleKeyspaces, *scaleMembers, operators[0])
		fleet.members.SimulateWrites.Store(true)
		for _, command := range operators {
			measure(ctx, fleet, command)
		}
	})
})

// measure starts an operator and prints its resource usage, first until it has reconciled every object once,
// and then in the steady state.
func measure(ctx context.Context, fleet *fleet, command string) {
	operator := startProcess(fleet, command)
	defer operator.stop()
	start := time.Now()
	var started samples
	Eventually(ctx, func(g Gomega) {
		select {
		case <-operator.exited:
			StopTrying("the operator has exited").Now()
		default:
		}
		started = operator.scrape(ctx, g)
		for controller, objects := range fleet.counts() {
			g.Expect(started.sum(reconciles, controller)).To(BeNumerically(">=", objects), controller)
		}
	}).WithPolling(2 * time.Second).WithTimeout(scaleTimeout).Should(Succeed())
	fmt.Printf("\n%s with %v\n", command, fleet.counts())
	operator.report("start", nil, started, time.Since(start))

	start = time.Now()
	select {
	case <-time.After(*scaleWindow):
	case <-ctx.Done():
	}
	operator.report("steady", started, operator.scrape(ctx, Default), time.Since(start))
	for _, f := range fleet.namespaces {
		// Check that all keyspaces are ready, or the measurement was of an unhealthy operator.
		f.awaitAllReady(v1alpha1.KindMetaStoreKeyspace)
	}
}

// operatorProcess is an operator binary that runs with the operator's RBAC permissions.
type operatorProcess struct {
	cmd     *exec.Cmd
	metrics string
	// exited is closed when the process has exited.
	exited chan struct{}
}

func startProcess(fleet *fleet, command string, args ...string) *operatorProcess {
	GinkgoHelper()
	config := filepath.Join(GinkgoT().TempDir(), "kubeconfig")
	Expect(os.WriteFile(config, kubeconfig(operatorConfig, operatorConfig.BearerToken), 0o600)).To(Succeed())
	p := &operatorProcess{metrics: freeport.On("127.0.0.1"), exited: make(chan struct{})}
	args = append(args, "--metrics-bind-address="+p.metrics, "--health-probe-bind-address=0",
		"--cluster-domain=kube.test", "--log-level=warn",
		"--member-timeout=30s") // on a busy machine, slow members must not look like failed ones
	p.cmd = exec.Command("env", append(strings.Fields(command), args...)...)
	p.cmd.Env = []string{"KUBECONFIG=" + config, "HTTPS_PROXY=http://" + fleet.proxyAddress}
	p.cmd.Stdout, p.cmd.Stderr = GinkgoWriter, GinkgoWriter
	Expect(p.cmd.Start()).To(Succeed())
	go func() {
		defer close(p.exited)
		_ = p.cmd.Wait() // the error is ignored, because the process's log has the cause
	}()
	return p
}

func (p *operatorProcess) stop() {
	// The error is ignored: if the process has already exited, the spec has failed because of that.
	_ = p.cmd.Process.Kill()
	<-p.exited
}

func (p *operatorProcess) scrape(ctx context.Context, g Gomega) samples {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.metrics+"/metrics", nil)
	g.Expect(err).NotTo(HaveOccurred())
	response, err := http.DefaultClient.Do(request)
	g.Expect(err).NotTo(HaveOccurred())
	defer response.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(response.Body)
	g.Expect(err).NotTo(HaveOccurred())
	return families
}

// report prints the memory usage at the end of a phase, and the counter increases during it.
func (p *operatorProcess) report(phase string, from, to samples, took time.Duration) {
	const mib, requests = 1 << 20, "rest_client_requests_total"
	gained := func(name, label string) float64 { return to.sum(name, label) - from.sum(name, label) }
	fmt.Printf("%-6s %4.0f s: live heap %.0f MiB, RSS %.0f MiB, peak RSS %.0f MiB, %.1f s of CPU, %.0f MiB allocated\n",
		phase, took.Seconds(),
		to.sum("go_gc_heap_live_bytes", "")/mib, to.sum("process_resident_memory_bytes", "")/mib, p.peakBytes()/mib,
		gained("process_cpu_seconds_total", ""), gained("go_memstats_alloc_bytes_total", "")/mib)
	fmt.Printf("%15s%.0f API requests (%.1f/s), %.0f of them GET; reconciles: %.0f of clusters, %.0f of keyspaces, %.0f failed\n", "",
		gained(requests, ""), gained(requests, "")/took.Seconds(), gained(requests, http.MethodGet),
		gained(reconciles, "metastorecluster"), gained(reconciles, "metastorekeyspace"), gained(reconciles, "error"))
}

// peakBytes is the highest RSS since the process started.
func (p *operatorProcess) peakBytes() float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	Expect(err).NotTo(HaveOccurred())
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	kib, err := strconv.ParseFloat(strings.Fields(peak)[0], 64)
	Expect(err).NotTo(HaveOccurred())
	return kib * 1024
}

const reconciles = "controller_runtime_reconcile_total"

type samples map[string]*dto.MetricFamily

// sum adds up the series of a metric that have a label with the given value, or all series if labelValue is
// empty.
func (s samples) sum(name, labelValue string) (total float64) {
	for _, m := range s[name].GetMetric() {
		if labelValue == "" || slices.ContainsFunc(m.GetLabel(), func(l *dto.LabelPair) bool { return l.GetValue() == labelValue }) {
			total += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return total
}
