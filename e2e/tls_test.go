package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/pki"
)

const peerPort = 2380

// A cluster changes from plaintext to TLS only, and back. Clients write throughout: plaintext clients as long
// as the cluster accepts them, and TLS clients as soon as it does. Between the two changes, the cluster's
// certificate is renewed.
var _ = Describe("TLS on a live cluster", longRunning, func() {
	const replicas = 3
	var namespace string
	BeforeEach(func(ctx context.Context) { namespace = env.createNamespace(ctx) })
	JustAfterEach(func(ctx context.Context) { env.collectOnFailure(ctx, namespace) })

	It("is enabled, renewed and disabled without a failed write; then authentication is enabled and disabled", func(ctx context.Context) {
		c := createCluster(ctx, namespace, "turned", v1alpha1.EngineMemory, replicas)
		issuer, err := pki.NewCA("somebody's own", time.Hour, time.Now())
		Expect(err).NotTo(HaveOccurred())
		c.writeCertificate(ctx, "mine", issuer)
		c.awaitReady(ctx)

		By("switching from Disabled to Permissive")
		plainWriters := c.startWriters(ctx, "plain/", c.insecureClient)
		c.setTLS(ctx, v1alpha1.TLSPermissive)
		expectNoFailedWrites(ctx, plainWriters, "plaintext clients, Disabled to Permissive")

		By("switching to Required")
		tlsWriters := c.startWriters(ctx, "tight/", c.secureClient)
		verifyAllWrites(ctx, plainWriters, c.secureClient(ctx, 0))
		c.setTLS(ctx, v1alpha1.TLSRequired)
		expectNoFailedWrites(ctx, tlsWriters, "TLS clients, Permissive to Required")
		c.expectPeerURLs(ctx, replicas, "https")
		c.expectCtlMemberList(ctx, replicas)
		c.expectRefused(ctx, c.insecureClient(ctx, 0))
		c.expectRefused(ctx, c.clientWithTLS(0, &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: c.tlsConfig(ctx).RootCAs}))

		By("renewing the certificate without a restart")
		before, restarts := c.podUIDs(ctx), c.restarts(ctx)
		serial := c.writeCertificate(ctx, "mine", issuer)
		for ordinal := range replicas {
			for _, port := range []int{clientPort, peerPort} {
				Eventually(func(ctx context.Context) (*big.Int, error) {
					c.triggerPodSync(ctx, ordinal)
					return c.presentedSerial(ctx, ordinal, port)
				}).WithContext(ctx).WithTimeout(2*time.Minute).Should(Equal(serial), "member %d, port %d", ordinal, port)
			}
		}
		expectNoFailedWrites(ctx, tlsWriters, "TLS clients, certificate renewal")
		Expect(c.podUIDs(ctx)).To(Equal(before))
		Expect(c.restarts(ctx)).To(Equal(restarts))

		By("switching back to Permissive")
		c.setTLS(ctx, v1alpha1.TLSPermissive)
		expectNoFailedWrites(ctx, tlsWriters, "TLS clients, Required to Permissive")

		By("switching back to Disabled")
		plainWriters = c.startWriters(ctx, "plain-again/", c.insecureClient)
		verifyAllWrites(ctx, tlsWriters, c.insecureClient(ctx, 0))
		c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) { object.Spec.TLS = nil })
		c.awaitReady(ctx)
		expectNoFailedWrites(ctx, plainWriters, "plaintext clients, Permissive to Disabled")
		verifyAllWrites(ctx, plainWriters, c.insecureClient(ctx, 0))
		c.expectPeerURLs(ctx, replicas, "http")
		c.expectSameData(ctx, replicas)
		c.expectAuthLifecycle(ctx)
	}, NodeTimeout(12*time.Minute))
})

// startWriters starts one writer that uses the Service and one that uses the members' DNS names.
func (c *cluster) startWriters(ctx context.Context, prefix string, dial func(context.Context, int) *clientv3.Client) []*writer {
	GinkgoHelper()
	return []*writer{c.startWriter(dial(ctx, 0), prefix+"service/"), c.startWriter(dial(ctx, 3), prefix+"members/")}
}

// expectNoFailedWrites expects that no write has failed. It first waits for a few more writes, which reveal
// lost connections.
func expectNoFailedWrites(ctx context.Context, writers []*writer, scenario string) {
	GinkgoHelper()
	for _, w := range writers {
		w.expectProgress(ctx, 10)
		w.mu.Lock()
		AddReportEntry("downtime", fmt.Sprintf("%s: %s %d writes, %d failed, longest gap %s",
			scenario, w.prefix, len(w.acked), w.failed, w.maxGap.Round(time.Millisecond)))
		failed := w.failed
		w.mu.Unlock()
		Expect(failed).To(BeZero(), "%s: a write failed", scenario)
	}
}

func verifyAllWrites(ctx context.Context, writers []*writer, reader *clientv3.Client) {
	GinkgoHelper()
	for _, w := range writers {
		w.verifyWrites(ctx, reader)
	}
}

// setTLS sets the TLS mode of the client and peer ports, using the Secret "mine".
func (c *cluster) setTLS(ctx context.Context, mode v1alpha1.TLSMode) {
	GinkgoHelper()
	userSecret := &v1alpha1.SecretRef{Name: "mine"}
	source := &v1alpha1.TLSSource{SecretRef: userSecret}
	c.edit(ctx, func(object *v1alpha1.MetaStoreCluster) {
		object.Spec.TLS = &v1alpha1.TLSSpec{
			Client: &v1alpha1.ClientTLS{
				Mode: mode, Source: source, ClientCertificates: v1alpha1.ClientCertificatesRequired, OperatorSecretRef: userSecret,
			},
			Peer: &v1alpha1.PeerTLS{Mode: mode, Source: source},
		}
	})
	object := c.awaitReady(ctx)
	Expect(meta.IsStatusConditionTrue(object.Status.Conditions, v1alpha1.ConditionTLSReady)).
		To(BeTrue(), "conditions %+v", object.Status.Conditions)
	Expect(object.Status.TLS.Modes).To(Equal(v1alpha1.TLSModes{Client: mode, Peer: mode}))
}

func (c *cluster) serviceHost() string { return c.key.Name + "." + c.key.Namespace + ".svc" }

func (c *cluster) memberHost(ordinal int) string {
	return fmt.Sprintf("%s.%s-peers.%s.svc", c.podName(ordinal), c.key.Name, c.key.Namespace)
}

// dialName dials the address that the cluster's DNS would return for the name of the Service
// or of a member.
func (c *cluster) dialName(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if host != c.serviceHost() {
		pod, _, _ := strings.Cut(host, ".")
		return c.dialPod(ctx, net.JoinHostPort(pod, port))
	}
	var service corev1.Service
	if err := c.env.client.Get(ctx, c.key, &service); err != nil {
		return nil, err
	}
	if !c.env.direct {
		pod, err := c.readyPodBehind(ctx, service)
		if err != nil {
			return nil, err
		}
		return c.env.forward(ctx, c.key.Namespace, pod)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(service.Spec.ClusterIP, port))
}

// insecureClient returns a plaintext client with default settings, and secureClient one with certificates.
// Both connect to the Service if members is 0, and otherwise to that many members by name.
func (c *cluster) insecureClient(_ context.Context, members int) *clientv3.Client {
	GinkgoHelper()
	return c.clientWithTLS(members, nil)
}

func (c *cluster) secureClient(ctx context.Context, members int) *clientv3.Client {
	GinkgoHelper()
	return c.clientWithTLS(members, c.tlsConfig(ctx))
}

func (c *cluster) clientWithTLS(members int, config *tls.Config) *clientv3.Client {
	GinkgoHelper()
	return newClientFromConfig(c.clientConfig(members, config))
}

func (c *cluster) clientConfig(members int, config *tls.Config) clientv3.Config {
	scheme := "http"
	if config != nil {
		scheme = "https"
	}
	hosts := []string{c.serviceHost()}
	if members > 0 {
		hosts = nil
	}
	for ordinal := range members {
		hosts = append(hosts, c.memberHost(ordinal))
	}
	var endpoints []string
	for _, host := range hosts {
		endpoints = append(endpoints, fmt.Sprintf("%s://%s:%d", scheme, host, clientPort))
	}
	return clientv3.Config{Endpoints: endpoints, DialOptions: dialWith(c.dialName), TLS: config}
}

// tlsConfig returns a config with the CA and the client certificate in the Secret "mine".
func (c *cluster) tlsConfig(ctx context.Context) *tls.Config {
	GinkgoHelper()
	_, config := c.clientSecret(ctx, "mine")
	return config
}

// clientSecret returns a Secret, and a TLS config with its CA and client certificate.
func (c *cluster) clientSecret(ctx context.Context, name string) (*corev1.Secret, *tls.Config) {
	GinkgoHelper()
	secret := &corev1.Secret{}
	Expect(env.client.Get(ctx, client.ObjectKey{Namespace: c.key.Namespace, Name: name}, secret)).To(Succeed())
	pair, err := tls.X509KeyPair(secret.Data[corev1.TLSCertKey], secret.Data[corev1.TLSPrivateKeyKey])
	Expect(err).NotTo(HaveOccurred())
	roots := x509.NewCertPool()
	Expect(roots.AppendCertsFromPEM(secret.Data["ca.crt"])).To(BeTrue())
	return secret, &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{pair}}
}

// expectRefused makes one request, which must fail.
func (c *cluster) expectRefused(ctx context.Context, etcd *clientv3.Client) {
	GinkgoHelper()
	callCtx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_, err := etcd.Get(callCtx, "a")
	Expect(err).To(HaveOccurred())
}

// expectPeerURLs checks the scheme of the peer URLs that MemberList returns.
func (c *cluster) expectPeerURLs(ctx context.Context, replicas int, scheme string) {
	GinkgoHelper()
	etcd := c.insecureClient(ctx, 0)
	if scheme == "https" {
		etcd = c.secureClient(ctx, 0)
	}
	list, err := etcd.MemberList(ctx)
	Expect(err).NotTo(HaveOccurred())
	Expect(list.Members).To(HaveLen(replicas))
	for _, m := range list.Members {
		Expect(m.PeerURLs).To(HaveEach(HavePrefix(scheme+":")), "member %s", m.Name)
	}
}

// presentedSerial returns the serial number of the certificate that a member presents on a port.
func (c *cluster) presentedSerial(ctx context.Context, ordinal, port int) (*big.Int, error) {
	conn, err := c.dialPod(ctx, fmt.Sprintf("%s:%d", c.podName(ordinal), port))
	if err != nil {
		return nil, err
	}
	config := c.tlsConfig(ctx)
	config.ServerName = c.memberHost(ordinal)
	secure := tls.Client(conn, config)
	defer secure.Close()
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return secure.ConnectionState().PeerCertificates[0].SerialNumber, nil
}

// triggerPodSync makes the kubelet sync a pod now. Otherwise, a changed Secret would reach the pod only after
// a minute or two.
func (c *cluster) triggerPodSync(ctx context.Context, ordinal int) {
	GinkgoHelper()
	pod := c.pod(ctx, ordinal)
	base := pod.DeepCopy()
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, "e2e/nudged", time.Now().String())
	Expect(env.client.Patch(ctx, &pod, client.MergeFrom(base))).To(Succeed())
}

func (c *cluster) restarts(ctx context.Context) map[string]int32 {
	GinkgoHelper()
	pods, err := c.pods(ctx)
	Expect(err).NotTo(HaveOccurred())
	out := map[string]int32{}
	for _, pod := range pods {
		for _, s := range pod.Status.ContainerStatuses {
			out[pod.Name] += s.RestartCount
		}
	}
	return out
}

// writeCertificate writes a Secret in cert-manager's format with a new certificate from a user-provided CA,
// and returns the certificate's serial number.
func (c *cluster) writeCertificate(ctx context.Context, name string, issuer pki.KeyPair) *big.Int {
	GinkgoHelper()
	created, err := pki.IssueCertificate(issuer, pki.CertRequest{
		CommonName: name, SubjectAltNames: []string{"*." + c.key.Name + "-peers." + c.key.Namespace + ".svc", c.serviceHost()},
		Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, time.Hour, time.Now())
	Expect(err).NotTo(HaveOccurred())
	secret := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.key.Namespace, Name: name}, Type: corev1.SecretTypeTLS,
		Data: map[string][]byte{"ca.crt": created.CABundle, corev1.TLSCertKey: created.Cert, corev1.TLSPrivateKeyKey: created.Key},
	}
	err = env.client.Create(ctx, secret)
	if apierrors.IsAlreadyExists(err) {
		err = env.client.Update(ctx, secret)
	}
	Expect(err).NotTo(HaveOccurred())
	pair, err := tls.X509KeyPair(created.Cert, created.Key)
	Expect(err).NotTo(HaveOccurred())
	return pair.Leaf.SerialNumber
}
