package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"github.com/onsi/gomega/gstruct"
	clientv3 "go.etcd.io/etcd/client/v3"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// wipeDataDir is a shell command that empties a member's data directory.
const wipeDataDir = `rm -rf -- * .[!.]*`

// These specs cover the failures that a cluster survives, from one pod to its quorum.
var _ = Describe("a cluster that loses", Ordered, func() {
	const replicas = 3
	var (
		namespace string
		c         *cluster
	)

	BeforeAll(func(ctx context.Context) {
		namespace = env.createNamespace(ctx)
		c = createCluster(ctx, namespace, "lossy", v1alpha1.EngineRocksDB, replicas, withFaultTestSettings)
		c.awaitReady(ctx)
	}, NodeTimeout(readyTimeout))
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("one of its pods serves every request", func(ctx context.Context) {
		k := c.startChecker(ctx, "pods1/", replicas)
		k.expectRequests(ctx, 200)
		c.deletePods(ctx, 1)
		c.awaitReady(ctx)
		k.expectRequests(ctx, 200)
		k.expectNoFailure("one pod deleted")
		k.expectAllWatched(ctx)
		k.shutdown()
		c.expectSameData(ctx, replicas)
	}, NodeTimeout(2*readyTimeout))

	for _, n := range []int{2, 3} {
		It(fmt.Sprintf("%d of its pods, and temporarily its quorum, keeps all acknowledged writes", n), func(ctx context.Context) {
			k := c.startChecker(ctx, fmt.Sprintf("pods%d/", n), replicas, withLongLease)
			k.expectRequests(ctx, 200)
			c.deletePods(ctx, n)
			c.awaitReady(ctx)
			k.expectRequests(ctx, 200)
			k.expectNoViolations(fmt.Sprintf("%d pods deleted", n))
			k.expectAllWatched(ctx)
			k.shutdown()
			c.expectSameData(ctx, replicas)
		}, NodeTimeout(2*readyTimeout))
	}

	It("two pods and the data of the third recovers all members", func(ctx context.Context) {
		env.requireNodeAccess()
		k := c.startChecker(ctx, "mixed/", replicas, withLongLease)
		k.expectRequests(ctx, 200)
		before := c.memberIDs(ctx)
		c.runInDataDir(ctx, 1, corruptWAL)
		c.deletePods(ctx, replicas)
		c.awaitReplaced(ctx, before, 1)
		k.expectRequests(ctx, 200)
		k.expectNoViolations("two pods deleted, one member corrupt")
		k.expectAllWatched(ctx)
		k.shutdown()
		c.expectSameData(ctx, replicas)
	}, NodeTimeout(2*readyTimeout))

	It("the data of its seed never serves an empty keyspace", func(ctx context.Context) {
		env.requireNodeAccess()
		etcd := c.serviceClient(ctx)
		_, err := etcd.Put(ctx, "seed/kept", "yes")
		Expect(err).NotTo(HaveOccurred())
		before := c.memberIDs(ctx)
		stop := c.monitorKey(ctx, "seed/kept", 0)
		c.runInDataDir(ctx, 0, wipeDataDir)
		pod := c.pod(ctx, 0)
		Expect(env.client.Delete(ctx, &pod)).To(Succeed())
		c.awaitReplaced(ctx, before, 0)
		Expect(stop()).To(Succeed())
		c.expectSameData(ctx, replicas)
	}, NodeTimeout(readyTimeout))

	It("its quorum permanently forces a new cluster from the most up-to-date member, once approved", func(ctx context.Context) {
		env.requireNodeAccess()
		w := c.startWriter(c.serviceClient(ctx), "quorum/")
		w.expectProgress(ctx, 50)
		before := c.memberIDs(ctx)
		for _, ordinal := range []int{0, 2} {
			c.runInDataDir(ctx, ordinal, wipeDataDir)
		}
		for _, ordinal := range []int{0, 2} {
			pod := c.pod(ctx, ordinal)
			Expect(env.client.Delete(ctx, &pod, client.GracePeriodSeconds(0))).To(Succeed())
		}
		Eventually(func(g Gomega, ctx context.Context) {
			object, err := c.get(ctx)
			g.Expect(err).NotTo(HaveOccurred())
			stalled := meta.FindStatusCondition(object.Status.Conditions, v1alpha1.ConditionStalled)
			g.Expect(stalled).NotTo(BeNil())
			g.Expect(stalled.Message).To(ContainSubstring("member 1 is the most up-to-date"))
		}).WithContext(ctx).WithTimeout(readyTimeout).Should(Succeed())
		w.shutdown() // no writes while a new cluster is forced
		_, err := env.runKubectl(ctx, "", "-n", namespace, "annotate", "metastorecluster/"+c.key.Name,
			v1alpha1.AnnotationRecoverQuorum+"="+c.key.Name)
		Expect(err).NotTo(HaveOccurred())
		c.awaitReplaced(ctx, before, 0, 2)
		object := c.awaitReady(ctx)
		Expect(object.Annotations).NotTo(HaveKey(v1alpha1.AnnotationRecoverQuorum), "the approval is single-use")
		Expect(object.Status.Recovery).To(gstruct.PointTo(gstruct.MatchFields(gstruct.IgnoreExtras, gstruct.Fields{
			"Survivor": Equal(c.podName(1)), "AllowedBy": Equal("Annotation"), "Candidates": HaveLen(replicas),
		})))
		w.verifyWrites(ctx, c.memberClient(ctx, 0))
		c.expectSameData(ctx, replicas)
	}, NodeTimeout(2*readyTimeout))
})

// deletePods deletes the pods of the first n ordinals at once.
func (c *cluster) deletePods(ctx context.Context, n int) {
	GinkgoHelper()
	old := c.podUIDs(ctx)
	for ordinal := range n {
		pod := c.pod(ctx, ordinal)
		Expect(c.env.client.Delete(ctx, &pod)).To(Succeed())
	}
	for ordinal := range n {
		name := c.podName(ordinal)
		Eventually(func(ctx context.Context) any { return c.podUIDs(ctx)[name] }).
			WithContext(ctx).WithTimeout(readyTimeout).ShouldNot(BeElementOf(old[name], BeEmpty()), "pod %s", name)
	}
}

// awaitReplaced waits until the members at the given ordinals have new IDs and the cluster is ready. All
// other members must keep their IDs.
func (c *cluster) awaitReplaced(ctx context.Context, before map[string]string, ordinals ...int) {
	GinkgoHelper()
	// The operator replaces one member at a time, in the order of their random IDs, so any of them may be last.
	deadline := time.Now().Add(time.Duration(len(ordinals)) * readyTimeout)
	for _, ordinal := range ordinals {
		name := c.podName(ordinal)
		Eventually(func(ctx context.Context) string { return c.memberIDs(ctx)[name] }).
			WithContext(ctx).WithPolling(slowPollInterval).WithTimeout(time.Until(deadline)).
			ShouldNot(BeElementOf("", before[name]), func() string {
				object, err := c.get(ctx)
				return fmt.Sprintf("member %s was not replaced; status %+v, error %v", name, object.Status, err)
			})
	}
	c.awaitReady(ctx)
	replaced := map[string]bool{}
	for _, ordinal := range ordinals {
		replaced[c.podName(ordinal)] = true
	}
	for name, id := range c.memberIDs(ctx) {
		if !replaced[name] {
			Expect(id).To(Equal(before[name]), "member %s", name)
		}
	}
}

// monitorKey repeats a linearizable read of a key from one member until stop is called. stop returns an error
// if the key was ever missing, or if no read succeeded.
func (c *cluster) monitorKey(ctx context.Context, key string, ordinal int) (stop func() error) {
	GinkgoHelper()
	run, cancel := context.WithCancel(ctx)
	var (
		running sync.WaitGroup
		reads   int
		missing error
	)
	etcd := newClientFromConfig(clientv3.Config{
		Endpoints:   []string{fmt.Sprintf("http://%s:%d", c.podName(ordinal), clientPort)},
		DialOptions: dialWith(c.dialPod),
	})
	running.Go(func() {
		for ; run.Err() == nil; time.Sleep(time.Millisecond) {
			requestCtx, done := context.WithTimeout(run, time.Second)
			response, err := etcd.Get(requestCtx, key)
			done()
			switch {
			case err != nil:
			case response.Count != 1:
				missing = fmt.Errorf("member %d responded at revision %d without %s", ordinal, response.Header.Revision, key)
			default:
				reads++
			}
		}
	})
	end := func() error {
		cancel()
		running.Wait()
		if reads == 0 {
			return errors.New("the member was never read from")
		}
		return missing
	}
	DeferCleanup(func() { _ = end() })
	return end
}
