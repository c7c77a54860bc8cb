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
	diaryLength = 2 * time.Minute
	diaryPrefix = "diary/"
	// targetTimeSlack is how long before the target time a put must be acknowledged to be certainly included.
	momentSlack = 2 * time.Second
)

var _ = Describe("Point-in-time recovery", longest, func() {
	var namespace string
	BeforeEach(func(ctx context.Context) { namespace = env.namespace(ctx) })
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("restores exactly the keys at the target, after crashes and leader changes", func(ctx context.Context) {
		c := createCluster(ctx, namespace, "past", v1alpha1.EngineRocksDB, 3, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces = &v1alpha1.KeyspacesSpec{}
			c.Spec.TLS = &v1alpha1.TLSSpec{Client: &v1alpha1.ClientTLS{
				Mode: v1alpha1.TLSRequired, Source: &v1alpha1.TLSSource{SelfSigned: &v1alpha1.SelfSigned{}}, ClientCertificates: v1alpha1.ClientCertificatesRequired,
			}}
		})
		c.untilReady(ctx)
		Expect(env.client.Create(ctx, &v1alpha1.MetaStoreBackupSchedule{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "always"},
			Spec: v1alpha1.MetaStoreBackupScheduleSpec{
				Schedule: "@yearly", Changes: &v1alpha1.ChangesSpec{EverySeconds: ptr.To(int32(2))},
				Template: v1alpha1.BackupTemplate{Spec: v1alpha1.MetaStoreBackupSpec{
					ClusterRef: v1alpha1.ClusterRef{Name: c.key.Name}, BackupSettings: v1alpha1.BackupSettings{Destination: toBackups("moments")},
				}},
			},
		})).To(Succeed())
		c.untilChangesCurrent(ctx)
		_, config := c.clientSecret(ctx, c.key.Name+"-client-tls")
		d := startDiary(c.withTLS(3, config))

		By("killing the leader, restarting the next one gracefully, and killing the archiver")
		d.untilOld(ctx, diaryLength/6)
		c.kill(ctx, c.leader(ctx))
		d.untilOld(ctx, diaryLength*2/5)
		c.untilReady(ctx)
		c.replacePod(ctx, c.leader(ctx))
		d.untilOld(ctx, diaryLength*2/3)
		c.killArchiver(ctx)
		d.untilOld(ctx, max(diaryLength, time.Since(d.began)+10*time.Second))
		d.end()
		c.untilReady(ctx)

		By("restoring four random times into new keyspaces, and a random revision into a new cluster")
		random := rand.New(rand.NewPCG(uint64(GinkgoRandomSeed()), 0))
		source := &v1alpha1.RestoreSource{ScheduleRef: &v1alpha1.ScheduleRef{Name: "always"}}
		times := map[string]time.Time{}
		for i := range 4 { // one from each quarter
			name, quarter := fmt.Sprint("moment-", i), d.ended.Sub(d.began)/4
			times[name] = d.began.Add(time.Duration(i)*quarter + time.Duration(random.Int64N(int64(quarter))))
			c.restoreNewKeyspace(ctx, name, source, times[name])
		}
		acknowledged := d.acknowledged()
		revision := acknowledged[random.IntN(len(acknowledged))].revision
		earlier := createCluster(ctx, namespace, "earlier", v1alpha1.EngineMemory, 1, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Bootstrap = &v1alpha1.BootstrapSpec{Restore: "earlier"}
		})
		c.restore(ctx, "earlier", v1alpha1.MetaStoreRestoreSpec{
			Mode: v1alpha1.RestoreNewCluster, ClusterName: "earlier", Source: source, Until: &v1alpha1.RestoreUntil{Revision: &revision},
		})
		c.restoreNewKeyspace(ctx, "too-early", source, d.began.Add(-time.Hour))

		for name, asked := range times {
			moment := c.untilRestored(ctx, name, v1alpha1.ConditionComplete).Status.RestoredUntil
			Expect(moment).NotTo(BeNil())
			Expect(asked.Sub(moment.Time.Time)).To(And(BeNumerically(">=", 0), BeNumerically("<=", 30*time.Second)), "%s was restored to %s", name, moment.Time)
			keys, _ := keysOf(ctx, c.keyspaceClient(ctx, name), diaryPrefix)
			d.expectRevision(keys, moment.Revision)
			d.expectTime(keys, moment.Time.Time)
		}
		Expect(c.untilRestored(ctx, "earlier", v1alpha1.ConditionComplete).Status.RestoredUntil).To(HaveValue(HaveField("Revision", revision)))
		earlier.untilReady(ctx)
		keys, _ := keysOf(ctx, earlier.serviceClient(ctx), diaryPrefix)
		d.expectRevision(keys, revision)
		refused := c.untilRestored(ctx, "too-early", v1alpha1.ConditionFailed)
		Expect(meta.FindStatusCondition(refused.Status.Conditions, v1alpha1.ConditionFailed).Reason).To(Equal("MomentUnreachable"))

		changes := c.untilChangesCurrent(ctx)
		Expect(changes.Gaps).To(BeZero())
		Expect(changes.From.Time).To(BeTemporally("<=", d.began.Add(time.Second)))
	}, NodeTimeout(3*readyTimeout))
})

// awaitChangesCurrent waits until the change archive of the schedule "always" is current.
func (c *cluster) untilChangesCurrent(ctx context.Context) *v1alpha1.ChangesStatus {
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
		g.Expect(env.client.List(ctx, &pods, client.InNamespace(c.key.Namespace), client.MatchingLabels{v1alpha1.LabelSchedule: "always"})).To(Succeed())
		g.Expect(pods.Items).To(ConsistOf(Satisfy(podReady)))
		return pods.Items[0]
	}
	old := ready(Default, ctx)
	env.crash(ctx, old)
	Eventually(func(g Gomega, ctx context.Context) {
		g.Expect(ready(g, ctx).Status.ContainerStatuses[0].ContainerID).NotTo(Equal(old.Status.ContainerStatuses[0].ContainerID), "the archiver was not killed")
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
	c.restore(ctx, name, v1alpha1.MetaStoreRestoreSpec{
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
	return clientOf(clientv3.Config{
		Endpoints: []string{string(secret.Data["endpoint"])}, TLS: config,
		DialOptions: dialWith(func(ctx context.Context, _ string) (net.Conn, error) {
			return c.dialPod(ctx, net.JoinHostPort(c.podName(0), fmt.Sprint(clientPort)))
		}),
	})
}

// timeline puts one key per second and records the time of each put.
type diary struct {
	began, ended time.Time
	stop         context.CancelFunc
	done         chan struct{}
	// entries is owned by the writing goroutine until done is closed.
	entries []diaryEntry
}

// timelineEntry is one put. If the put failed, revision is 0, and it may or may not have been applied.
type diaryEntry struct {
	key          string
	began, ended time.Time
	revision     int64
}

func startDiary(etcd *clientv3.Client) *diary {
	ctx, cancel := context.WithCancel(context.Background())
	d := &diary{began: time.Now(), stop: cancel, done: make(chan struct{})}
	go d.run(ctx, etcd)
	DeferCleanup(d.end)
	return d
}

func (d *diary) run(ctx context.Context, etcd *clientv3.Client) {
	defer close(d.done)
	pace := time.NewTicker(time.Second)
	defer pace.Stop()
	for ctx.Err() == nil {
		e := diaryEntry{key: fmt.Sprintf("%s%04d", diaryPrefix, len(d.entries)), began: time.Now()}
		putCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		if r, err := etcd.Put(putCtx, e.key, e.key); err == nil {
			e.ended, e.revision = time.Now(), r.Header.Revision
		}
		cancel()
		d.entries = append(d.entries, e)
		select {
		case <-ctx.Done():
		case <-pace.C:
		}
	}
}

// awaitElapsed waits until the timeline has run for the given duration.
func (d *diary) untilOld(ctx context.Context, age time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(d.began.Add(age))):
	}
}

func (d *diary) end() {
	d.stop()
	<-d.done
	d.ended = time.Now()
}

func (d *diary) acknowledged() (out []diaryEntry) {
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
func (d *diary) expectRevision(keys map[string]string, revision int64) {
	GinkgoHelper()
	for _, e := range d.acknowledged() {
		Expect(keys[e.key] == e.key).To(Equal(e.revision <= revision), "%s has revision %d, and %d was restored", e.key, e.revision, revision)
	}
	Expect(keys).To(HaveLen(int(revision - 1)))
}

// expectTime expects the keys that were acknowledged well before the target time, and none whose put started
// after it.
func (d *diary) expectTime(keys map[string]string, moment time.Time) {
	GinkgoHelper()
	for _, e := range d.entries {
		switch {
		case e.began.After(moment):
			Expect(keys).NotTo(HaveKey(e.key), "the put started %s after the target time", e.began.Sub(moment))
		case e.revision > 0 && moment.Sub(e.ended) > momentSlack:
			Expect(keys).To(HaveKey(e.key), "the put was acknowledged %s before the target time", moment.Sub(e.ended))
		}
	}
}
