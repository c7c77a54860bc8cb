package e2e

import (
	"context"
	"slices"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
)

// calmPause is the pause between a client's requests while no member is shutting down.
const calmPause = 50 * time.Millisecond

// pacer lets clients run at full speed only while a member shuts down, which is when a request in flight is most
// likely to be lost. Clients that never pause would starve the kubelets of a small machine. The members' preStop hook
// gives the pacer two seconds to notice a deleted pod.
type pacer struct{ pods cache.Store }

// startPacer watches the cluster's member pods until the Ginkgo container ends.
func (c *cluster) startPacer() *pacer {
	members := cache.NewFilteredListWatchFromClient(c.env.clientset.CoreV1().RESTClient(), "pods", c.key.Namespace,
		func(o *metav1.ListOptions) {
			o.LabelSelector = "app.kubernetes.io/component=member,app.kubernetes.io/instance=" + c.key.Name
		})
	informer := cache.NewSharedInformer(members, &corev1.Pod{}, 0)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { informer.RunWithContext(ctx) })
	DeferCleanup(func() {
		cancel()
		running.Wait()
	})
	return &pacer{pods: informer.GetStore()}
}

// interval returns the time between a client's requests: busy while a member shuts down, and calmPause otherwise.
func (p *pacer) interval(busy time.Duration) time.Duration {
	if p.isCalm() {
		return calmPause
	}
	return busy
}

// isCalm reports whether no member is shutting down.
func (p *pacer) isCalm() bool {
	return !slices.ContainsFunc(p.pods.List(), func(o any) bool {
		pod := o.(*corev1.Pod)
		return pod.DeletionTimestamp != nil && pod.Status.Phase == corev1.PodRunning
	})
}
