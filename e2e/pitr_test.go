package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// timelineDuration is the minimum time for which keys are written.
	timelineDuration = 2 * time.Minute
	timelinePrefix   = "diary/"
	// targetTimeSlack is how long before the target time a put must be acknowledged to be certainly included.
	targetTimeSlack = 2 * time.Second
)

var _ = Describe("Point-in-time recovery", longRunning, func() {
	var namespace string
	BeforeEach(func(ctx context.Context) { namespace = env.createNamespace(ctx) })
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("restores exactly the keys at the target, after crashes and leader changes", func(ctx context.Context) {
		c := createCluster(ctx, namespace, "past", v1alpha1.EngineRocksDB, 3, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces = &v1alpha1.KeyspacesSpec{}
			c.Spec.TLS = &v1alpha1.TLSSpec{Client: &v1alpha1.ClientTLS{
				Mode: v1alpha1.TLSRequired, Source: &v1alpha1.TLSSource{SelfSigned: &v1alpha1.SelfSigned{}},
				ClientCertificates: v1alpha1.ClientCertificatesRequired,
			}}
		})
		c.awaitReady(ctx)
		Expect(env.client.Create(ctx, &v1alpha1.MetaStoreBackupSchedule{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "always"},
			Spec: v1alpha1.MetaStoreBackupScheduleSpec{
				Schedule: "@yearly", Changes: &v1alpha1.ChangesSpec{EverySeconds: ptr.To(int32(2))},
				Template: v1alpha1.BackupTemplate{Spec: v1alpha1.MetaStoreBackupSpec{
					ClusterRef:     v1alpha1.ClusterRef{Name: c.key.Name},
					BackupSettings: v1alpha1.BackupSettings{Destination: backupPVCDestination("moments")},
				}},
			},
		})).To(Succeed())
		c.awaitChangesCurrent(ctx)
		_, config := c.clientSecret(ctx, c.key.Name+"-client-tls")
		d := startTimeline(c.clientWithTLS(3, config))

		By("killing the leader, restarting the next one gracefully, and killing the archiver")
		d.awaitElapsed(ctx, timelineDuration/6)
		c.kill(ctx, c.leader(ctx))
		d.awaitElapsed(ctx, timelineDuration*2/5)
		c.awaitReady(ctx)
		c.replacePod(ctx, c.leader(ctx))
		d.awaitElapsed(ctx, timelineDuration*2/3)
		c.killArchiver(ctx)
		d.awaitElapsed(ctx, max(timelineDuration, time.Since(d.startTime)+10*time.Second))
		d.shutdown()
		c.awaitReady(ctx)

		By("restoring four random times into new keyspaces, and a random revision into a new cluster")
		random := rand.New(rand.NewPCG(uint64(GinkgoRandomSeed()), 0))
		source := &v1alpha1.RestoreSource{ScheduleRef: &v1alpha1.ScheduleRef{Name: "always"}}
		times := map[string]time.Time{}
		for i := range 4 { // one from each quarter
			name, quarter := fmt.Sprint("moment-", i), d.endTime.Sub(d.startTime)/4
			times[name] = d.startTime.Add(time.Duration(i)*quarter + time.Duration(random.Int64N(int64(quarter))))
			c.restoreNewKeyspace(ctx, name, source, times[name])
		}
		acknowledged := d.acknowledged()
		revision := acknowledged[random.IntN(len(acknowledged))].revision
		earlier := createCluster(ctx, namespace, "earlier", v1alpha1.EngineMemory, 1, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Bootstrap = &v1alpha1.BootstrapSpec{Restore: "earlier"}
		})
		c.createRestore(ctx, "earlier", v1alpha1.MetaStoreRestoreSpec{
			Mode: v1alpha1.RestoreNewCluster, ClusterName: "earlier", Source: source, Until: &v1alpha1.RestoreUntil{Revision: &revision},
		})
		c.restoreNewKeyspace(ctx, "too-early", source, d.startTime.Add(-time.Hour))

		for name, asked := range times {
			restoredPoint := c.awaitRestore(ctx, name, v1alpha1.ConditionComplete).Status.RestoredUntil
			Expect(restoredPoint).NotTo(BeNil())
			Expect(asked.Sub(restoredPoint.Time.Time)).
				To(And(BeNumerically(">=", 0), BeNumerically("<=", 30*time.Second)), "%s was restored to %s", name, restoredPoint.Time)
			keys, _ := readKeys(ctx, c.keyspaceClient(ctx, name), timelinePrefix)
			d.expectRevision(keys, restoredPoint.Revision)
			d.expectTime(keys, restoredPoint.Time.Time)
		}
		Expect(c.awaitRestore(ctx, "earlier", v1alpha1.ConditionComplete).Status.RestoredUntil).
			To(HaveValue(HaveField("Revision", revision)))
		earlier.awaitReady(ctx)
		keys, _ := readKeys(ctx, earlier.serviceClient(ctx), timelinePrefix)
		d.expectRevision(keys, revision)
		refused := c.awaitRestore(ctx, "too-early", v1alpha1.ConditionFailed)
		Expect(meta.FindStatusCondition(refused.Status.Conditions, v1alpha1.ConditionFailed).Reason).To(Equal("MomentUnreachable"))

		changes := c.awaitChangesCurrent(ctx)
		Expect(changes.Gaps).To(BeZero())
		Expect(changes.From.Time).To(BeTemporally("<=", d.startTime.Add(time.Second)))

		By("recovering one key without a restore")
		c.expectKeyRecovery(ctx, acknowledged[len(acknowledged)-1].key)
	}, NodeTimeout(3*readyTimeout))
})

// awaitChangesCurrent waits until the change archive of the schedule "always" is current.
func (c *cluster) awaitChangesCurrent(ctx context.Context) *v1alpha1.ChangesStatus {
	GinkgoHelper()
	s := &v1alpha1.MetaStoreBackupSchedule{}
	Eventually(func(g Gomega, ctx context.Context) {
		g.Expect(env.client.Get(ctx, client.ObjectKey{Namespace: c.key.Namespace, Name: "always"}, s)).To(Succeed())
		g.Expect(meta.IsStatusConditionTrue(s.Status.Conditions, v1alpha1.ConditionChangesCurrent)).To(BeTrue(), "%+v", s.Status.Conditions)
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(Succeed())
	return s.Status.Changes
}

// killArchiver crashes the archiver and waits until it is ready again.
func (c *cluster) killArchiver(ctx context.Context) {
	GinkgoHelper()
	ready := func(g Gomega, ctx context.Context) corev1.Pod {
		var pods corev1.PodList
		g.Expect(env.client.List(ctx, &pods, client.InNamespace(c.key.Namespace),
			client.MatchingLabels{v1alpha1.LabelSchedule: "always"})).To(Succeed())
		g.Expect(pods.Items).To(ConsistOf(Satisfy(podReady)))
		return pods.Items[0]
	}
	old := ready(Default, ctx)
	env.crash(ctx, old)
	Eventually(func(g Gomega, ctx context.Context) {
		g.Expect(ready(g, ctx).Status.ContainerStatuses[0].ContainerID).
			NotTo(Equal(old.Status.ContainerStatuses[0].ContainerID), "the archiver was not killed")
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(Succeed())
}

// restoreNewKeyspace creates a keyspace that is bootstrapped from the default keyspace at the given time.
func (c *cluster) restoreNewKeyspace(ctx context.Context, name string, source *v1alpha1.RestoreSource, at time.Time) {
	GinkgoHelper()
	Expect(env.client.Create(ctx, &v1alpha1.MetaStoreKeyspace{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.key.Namespace, Name: name},
		Spec: v1alpha1.MetaStoreKeyspaceSpec{
			ClusterRef: v1alpha1.KeyspaceClusterRef{Name: c.key.Name}, Bootstrap: &v1alpha1.KeyspaceBootstrap{Restore: name},
		},
	})).To(Succeed())
	c.createRestore(ctx, name, v1alpha1.MetaStoreRestoreSpec{
		Mode: v1alpha1.RestoreKeyspace, KeyspaceName: name, SourceKeyspace: "default", Source: source,
		Until: &v1alpha1.RestoreUntil{Time: at.In(time.FixedZone("", 90*60)).Format(time.RFC3339Nano)},
	})
}

// keyspaceClient waits until a keyspace is ready, and returns a client that uses its Secret and dials the
// first member.
func (c *cluster) keyspaceClient(ctx context.Context, name string) *clientv3.Client {
	GinkgoHelper()
	k := &v1alpha1.MetaStoreKeyspace{}
	Eventually(func(g Gomega, ctx context.Context) {
		g.Expect(env.client.Get(ctx, client.ObjectKey{Namespace: c.key.Namespace, Name: name}, k)).To(Succeed())
		g.Expect(meta.IsStatusConditionTrue(k.Status.Conditions, v1alpha1.ConditionReady)).To(BeTrue(), "%+v", k.Status.Conditions)
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(Succeed())
	secret, config := c.clientSecret(ctx, k.Status.SecretName)
	return newClientFromConfig(clientv3.Config{
		Endpoints: []string{string(secret.Data["endpoint"])}, TLS: config,
		DialOptions: dialWith(func(ctx context.Context, _ string) (net.Conn, error) {
			return c.dialPod(ctx, net.JoinHostPort(c.podName(0), fmt.Sprint(clientPort)))
		}),
	})
}

// timeline puts one key per second and records the time of each put.
type timeline struct {
	startTime, endTime time.Time
	stop               context.CancelFunc
	done               chan struct{}
	// entries is owned by the writing goroutine until done is closed.
	entries []timelineEntry
}

// timelineEntry is one put. If the put failed, revision is 0, and it may or may not have been applied.
type timelineEntry struct {
	key                string
	startTime, endTime time.Time
	revision           int64
}

func startTimeline(etcd *clientv3.Client) *timeline {
	ctx, cancel := context.WithCancel(context.Background())
	d := &timeline{startTime: time.Now(), stop: cancel, done: make(chan struct{})}
	go d.run(ctx, etcd)
	DeferCleanup(d.shutdown)
	return d
}

func (d *timeline) run(ctx context.Context, etcd *clientv3.Client) {
	defer close(d.done)
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for ctx.Err() == nil {
		e := timelineEntry{key: fmt.Sprintf("%s%04d", timelinePrefix, len(d.entries)), startTime: time.Now()}
		putCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		if r, err := etcd.Put(putCtx, e.key, e.key); err == nil {
			e.endTime, e.revision = time.Now(), r.Header.Revision
		}
		cancel()
		d.entries = append(d.entries, e)
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
}

// awaitElapsed waits until the timeline has run for the given duration.
func (d *timeline) awaitElapsed(ctx context.Context, age time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(d.startTime.Add(age))):
	}
}

func (d *timeline) shutdown() {
	d.stop()
	<-d.done
	d.endTime = time.Now()
}

func (d *timeline) acknowledged() (out []timelineEntry) {
	GinkgoHelper()
	for _, e := range d.entries {
		if e.revision > 0 {
			out = append(out, e)
		}
	}
	Expect(len(out)).To(BeNumerically(">", len(d.entries)/2), "most puts have failed")
	return out
}

// expectRevision expects every acknowledged key up to a revision, and no later one. Each put adds one key and
// one revision to the initially empty store, so the key count also covers failed puts.
func (d *timeline) expectRevision(keys map[string]string, revision int64) {
	GinkgoHelper()
	for _, e := range d.acknowledged() {
		Expect(keys[e.key] == e.key).
			To(Equal(e.revision <= revision), "%s has revision %d, and %d was restored", e.key, e.revision, revision)
	}
	Expect(keys).To(HaveLen(int(revision - 1)))
}

// expectTime expects the keys that were acknowledged well before the target time, and none whose put started
// after it.
func (d *timeline) expectTime(keys map[string]string, targetTime time.Time) {
	GinkgoHelper()
	for _, e := range d.entries {
		switch {
		case e.startTime.After(targetTime):
			Expect(keys).NotTo(HaveKey(e.key), "the put started %s after the target time", e.startTime.Sub(targetTime))
		case e.revision > 0 && targetTime.Sub(e.endTime) > targetTimeSlack:
			Expect(keys).To(HaveKey(e.key), "the put was acknowledged %s before the target time", targetTime.Sub(e.endTime))
		}
	}
}
