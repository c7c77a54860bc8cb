// Package e2e contains the specs that run against a real Kubernetes cluster with real pods. `make e2e`
// provides the cluster, the images and the variables documented on the environment type; otherwise the suite
// is skipped.
package e2e

import (
	"context"
	"os"
	"testing"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/klog/v2"
)

// These timeouts are sized for a small, busy machine. They are upper bounds: a spec continues as soon as its
// condition holds.
const (
	readyTimeout    = 4 * time.Minute
	nodeTimeout     = 2 * time.Minute
	progressTimeout = time.Minute
	pollInterval    = 500 * time.Millisecond
	// slowPollInterval is for the long waits for a state that lasts, whose polls would keep the API server busy.
	slowPollInterval = 3 * pollInterval
)

// longRunning marks the slowest containers. They start first, so that they do not keep running alone after
// all others have finished.
const longRunning = SpecPriority(1)

// env is set once, before the first spec.
var env *environment

func TestE2E(t *testing.T) {
	if os.Getenv("METASTORE_E2E") == "" {
		t.Skip("needs a Kubernetes cluster with the project's images: run `make e2e`")
	}
	RegisterFailHandler(Fail)
	klog.SetLogger(GinkgoLogr) // sends client-go's port forwarding messages to the spec's output
	SetDefaultEventuallyPollingInterval(pollInterval)
	RunSpecs(t, "MetaStore on Kubernetes")
}

// The operator is installed once for all Ginkgo processes. hack/cluster/with-cluster.sh removes it.
var _ = SynchronizedBeforeSuite(func(ctx context.Context) {
	env = newEnvironment()
	env.reserveOutageNode(ctx)
	By("installing CRDs and operator from config/default")
	env.installOperator(ctx)
}, func(ctx context.Context) {
	if env == nil {
		env = newEnvironment()
	}
	env.findOperator(ctx)
}, NodeTimeout(5*time.Minute))
