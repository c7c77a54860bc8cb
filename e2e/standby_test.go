package e2e

import (
	"context"
	"fmt"
	"regexp"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = Describe("A standby", func() {
	var namespace string
	BeforeEach(func(ctx context.Context) { namespace = env.createNamespace(ctx) })
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("takes over in a planned switch, and its former primary takes over by force", func(ctx context.Context) {
		withAuth := func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Auth = &v1alpha1.AuthSpec{RootCredentialsSecretRef: v1alpha1.SecretRef{Name: "root"}}
		}
		// The clusters reach each other as they would across regions: at a load balancer's address or name, with
		// only the CA certificate and the root password, neither of which expires with the members' certificates.
		hosts := map[string]string{"east": createLoadBalancer(ctx, namespace, "east").Spec.ClusterIP}
		hosts["west"] = createLoadBalancer(ctx, namespace, "west").Name + "." + namespace + ".svc"
		exposed := func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Keyspaces.DefaultHosts = []string{hosts[c.Name]}
			c.Spec.TLS.Client.ClientCertificates = v1alpha1.ClientCertificatesIgnored
		}
		copyCA := func(c *cluster) {
			secret, _ := c.clientSecret(ctx, c.key.Name+"-client-tls")
			Expect(env.client.Create(ctx, &corev1.Secret{
				ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: c.key.Name + "-trust"},
				Data:       map[string][]byte{"ca.crt": secret.Data["ca.crt"]},
			})).To(Succeed())
		}
		following := func(source *cluster) func(*v1alpha1.MetaStoreCluster) {
			return func(c *v1alpha1.MetaStoreCluster) {
				c.Spec.ReplicaOf = &v1alpha1.ReplicaSpec{
					Endpoints:            []string{fmt.Sprintf("https://%s:%d", hosts[source.key.Name], clientPort)},
					TLSSecretRef:         &v1alpha1.SecretRef{Name: source.key.Name + "-trust"},
					CredentialsSecretRef: &v1alpha1.SecretRef{Name: "root"},
				}
			}
		}
		connect := func(c *cluster) *clientv3.Client {
			_, tlsConfig := c.clientSecret(ctx, c.key.Name+"-client-tls")
			config := c.clientConfig(0, tlsConfig)
			config.Username, config.Password = "root", "top"
			return newClientFromConfig(config)
		}
		east := createCluster(ctx, namespace, "east", v1alpha1.EngineMemory, 1, withKeyspacesAndTLS, exposed, withAuth)
		west := createCluster(ctx, namespace, "west", v1alpha1.EngineRocksDB, 1, withKeyspacesAndTLS, exposed, withAuth, following(east))
		east.writePassword(ctx, "top")
		blue := east.createKeyspace(ctx, "blue", v1alpha1.MetaStoreKeyspaceSpec{})
		Expect(east.openKeyspace(ctx, blue).Put(ctx, "tenant", "data")).Error().NotTo(HaveOccurred())

		By("following")
		east.awaitAuthReady(ctx)
		copyCA(east)
		west.awaitReady(ctx)
		west.awaitAuthReady(ctx)
		copyCA(west)
		t := openTerminal(ctx, namespace)
		Eventually(t.try).WithContext(ctx).WithArguments("kubectl metastore status west").WithTimeout(progressTimeout).
			Should(MatchRegexp(`Replication +Following, lag under 5s`))
		writer := west.startWriter(connect(west), "west/")
		writer.expectProgress(ctx, 10)

		By("ignoring a tenant that asks for a promotion")
		green := west.createKeyspace(ctx, "green", v1alpha1.MetaStoreKeyspaceSpec{
			ReplicaOf: &v1alpha1.ReplicaSpec{Endpoints: []string{"http://unused.invalid:2379"}, Promote: v1alpha1.PromotionForce},
		})
		awaitKeyspaceReason(ctx, green, v1alpha1.ConditionReady, v1alpha1.ReasonKeyspaceAwaitingSource)
		name := regexp.MustCompile(namespace + `-green-\w+`).
			FindString(meta.FindStatusCondition(green.Status.Conditions, v1alpha1.ConditionReady).Message)
		t.run(ctx, "kubectl exec east-0 -- metastore keyspace create --user=root:top "+name)
		awaitKeyspaceReason(ctx, green, v1alpha1.ConditionReplicating, v1alpha1.ReasonReplicaFollowing)
		awaitKeyspaceReason(ctx, green, v1alpha1.ConditionReady, v1alpha1.ReasonKeyspaceServing)

		By("promoting the standby")
		west.edit(ctx, func(c *v1alpha1.MetaStoreCluster) { c.Spec.ReplicaOf.Promote = v1alpha1.PromotionGraceful })
		west.awaitReason(ctx, v1alpha1.ConditionReplicating, v1alpha1.ReasonReplicaPromoted)
		east.awaitReason(ctx, v1alpha1.ConditionStalled, v1alpha1.ReasonReplicaFenced)
		Expect(t.run(ctx, "kubectl exec west-0 -- metastore replica status --user=root:top "+blue.Status.Keyspace)).
			To(ContainSubstring("the source is fenced"))

		By("applying the standby's old manifest, and making the former primary follow it")
		west.edit(ctx, following(east))
		east.edit(ctx, following(west))
		east.awaitReason(ctx, v1alpha1.ConditionReplicating, v1alpha1.ReasonReplicaFollowing)
		west.awaitReason(ctx, v1alpha1.ConditionStalled, v1alpha1.ReasonReplicaRejected)
		writer.expectProgress(ctx, 10)
		writer.verifyWrites(ctx, connect(east))
		Expect(writer.failed).To(BeZero())

		By("losing the new primary")
		west.edit(ctx, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Hibernated = true })
		east.awaitReason(ctx, v1alpha1.ConditionReplicating, v1alpha1.ReasonReplicaFailing)
		east.edit(ctx, func(c *v1alpha1.MetaStoreCluster) { c.Spec.ReplicaOf.Promote = v1alpha1.PromotionForce })
		east.awaitReason(ctx, v1alpha1.ConditionReplicating, v1alpha1.ReasonReplicaPromoted)
		east.awaitReady(ctx)
		writer.verifyWrites(ctx, connect(east))
		Expect(east.openKeyspace(ctx, blue).Put(ctx, "forced", "")).Error().NotTo(HaveOccurred())

		By("moving a tenant with only its own Secret")
		east.edit(ctx, func(c *v1alpha1.MetaStoreCluster) { c.Spec.Keyspaces.AllowReplicas = true })
		secret, _ := east.clientSecret(ctx, blue.Status.SecretName)
		moved := east.createKeyspace(ctx, "moved", v1alpha1.MetaStoreKeyspaceSpec{
			ReplicaOf: &v1alpha1.ReplicaSpec{
				Endpoints: []string{string(secret.Data["endpoint"])}, TLSSecretRef: &v1alpha1.SecretRef{Name: secret.Name},
			},
		})
		awaitKeyspaceReason(ctx, moved, v1alpha1.ConditionReplicating, v1alpha1.ReasonReplicaFollowing)
		t.run(ctx, `kubectl patch metastorekeyspace moved --type=merge -p '{"spec": {"replicaOf": {"promote": "Graceful"}}}'`)
		t.run(ctx, "kubectl wait metastorekeyspace/moved --for=jsonpath='{.status.replica.phase}'=Promoted --timeout=4m")
		Expect(east.openKeyspace(ctx, moved).Delete(ctx, "tenant")).To(HaveField("Deleted", int64(1)))
	}, NodeTimeout(10*time.Minute))
})

// createLoadBalancer creates a Service for a cluster's members that the operator does not know.
func createLoadBalancer(ctx context.Context, namespace, cluster string) *corev1.Service {
	GinkgoHelper()
	s := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: cluster + "-external"},
		Spec: corev1.ServiceSpec{
			Selector: map[string]string{
				"app.kubernetes.io/name": "metastore", "app.kubernetes.io/instance": cluster, "app.kubernetes.io/component": "member",
			},
			Ports: []corev1.ServicePort{{Port: clientPort}},
		},
	}
	Expect(env.client.Create(ctx, s)).To(Succeed())
	return s
}

func awaitKeyspaceReason(ctx context.Context, k *v1alpha1.MetaStoreKeyspace, condition, reason string) {
	GinkgoHelper()
	Eventually(func(g Gomega, ctx context.Context) {
		g.Expect(env.client.Get(ctx, client.ObjectKeyFromObject(k), k)).To(Succeed())
		g.Expect(meta.FindStatusCondition(k.Status.Conditions, condition)).To(And(Not(BeNil()), HaveField("Reason", reason)))
	}).WithContext(ctx).WithTimeout(readyTimeout).Should(Succeed())
}
