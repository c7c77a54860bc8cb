package cluster

import (
	"bytes"
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// tlsFixture is a cluster without pods that requires TLS with self-signed certificates. Its Secrets
// are stored in a fake client.
type tlsFixture struct {
	t       *testing.T
	client  client.Client
	cluster *v1alpha1.MetaStoreCluster
	now     time.Time
}

func newTLSFixture(t *testing.T) *tlsFixture {
	f := &tlsFixture{t: t, client: fake.NewClientBuilder().WithReturnManagedFields().Build(), cluster: testCluster(), now: time.Now()}
	f.setSource(v1alpha1.TLSSource{SelfSigned: &v1alpha1.SelfSigned{}})
	return f
}

func (f *tlsFixture) setSource(source v1alpha1.TLSSource) {
	f.cluster.Spec.TLS = &v1alpha1.TLSSpec{
		Client: &v1alpha1.ClientTLS{Mode: v1alpha1.TLSRequired, Source: &source},
		Peer:   &v1alpha1.PeerTLS{Mode: v1alpha1.TLSRequired, Source: &source},
	}
}

// settle applies the Secrets that observeTLS queues, one per reconcile, until it queues none.
func (f *tlsFixture) settle() *observedCluster {
	f.t.Helper()
	r := &Reconciler{
		Client: f.client, APIReader: f.client, Now: func() time.Time { return f.now },
		CertificateLifetimes: pki.Lifetimes{CA: 1000 * time.Hour, LeafCertificate: 90 * time.Hour, SecretPropagationDelay: time.Second},
	}
	for range 20 {
		// Add a second, because the times in annotations are truncated to whole seconds.
		f.now = f.now.Add(r.CertificateLifetimes.SecretPropagationDelay + time.Second)
		o := r.newObservedCluster(f.client, f.cluster)
		o.clusterWithExpandedStorage = f.cluster
		if err := r.observeTLS(f.t.Context(), o); err != nil {
			f.t.Fatal(err)
		}
		if len(o.objectNamesInApplyOrder) == 0 {
			return o
		}
		if err := kube.ServerSideApply(f.t.Context(), f.client, f.client,
			o.objectsToApplyByName[o.objectNamesInApplyOrder[0]], ""); err != nil {
			f.t.Fatal(err)
		}
	}
	f.t.Fatal("the Secrets do not settle")
	return nil
}

func (f *tlsFixture) create(s *corev1.Secret) {
	f.t.Helper()
	if err := f.client.Create(f.t.Context(), s); err != nil {
		f.t.Fatal(err)
	}
}

func TestDamagedKeysAreReplaced(t *testing.T) {
	f := newTLSFixture(t)
	s := f.settle().tls.mountedSecret
	patch := client.MergeFrom(s.DeepCopy())
	s.Data["peer.key"], s.Data["client-ca.crt"] = []byte("damaged"), []byte("damaged")
	if err := f.client.Patch(t.Context(), s, patch); err != nil {
		t.Fatal(err)
	}
	data := f.settle().tls.mountedSecret.Data
	if !(pki.KeyPair{Cert: data["peer.crt"], Key: data["peer.key"]}).KeyMatchesCert() {
		t.Error("the peer key does not match its certificate")
	}
	if !pki.IsSignedBy(data["client.crt"], data["client-ca.crt"]) {
		t.Error("the client CA has not signed the serving certificate")
	}
}

// `metastore ctl` in a member's container presents the member's serving certificate.
func TestServingCertificateAllowsClientAuthOnlyIfRequired(t *testing.T) {
	f := newTLSFixture(t)
	asClient := func() error {
		pair := f.settle().tls.mountedCertsByRole[resources.RoleClient].KeyPair
		return pki.ValidateKeyPair(pair, []string{"localhost"}, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, f.now)
	}
	if asClient() == nil {
		t.Error("the certificate allows client authentication although clients need no certificate")
	}
	f.cluster.Spec.TLS.Client.ClientCertificates = v1alpha1.ClientCertificatesRequired
	if err := asClient(); err != nil {
		t.Error(err)
	}
}

func TestUserSecretReplacesOwnCA(t *testing.T) {
	f := newTLSFixture(t)
	f.settle()
	ca, err := pki.NewCA("test", 1000*time.Hour, f.now)
	if err != nil {
		t.Fatal(err)
	}
	request := pki.CertRequest{
		SubjectAltNames: resources.ServerCertDNSNames(f.cluster, resources.RoleClient, "kube.test"),
		Usages:          requiredKeyUsages(resources.RolePeer),
	}
	pair, err := pki.IssueCertificate(ca, request, 90*time.Hour, f.now)
	if err != nil {
		t.Fatal(err)
	}
	f.create(&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "mine"}, Data: keyPairToSecretData(pair)})
	f.setSource(v1alpha1.TLSSource{SecretRef: &v1alpha1.SecretRef{Name: "mine"}})
	o := f.settle()
	if !bytes.Equal(o.tls.mountedSecret.Data["client-ca.crt"], ca.Cert) {
		t.Error("members do not trust the user's CA alone")
	}
	if o.tls.problemMessage != "" {
		t.Errorf("TLSReady would be false: %s", o.tls.problemMessage)
	}
}

func TestDisablingClientTLSDropsItsCertificates(t *testing.T) {
	f := newTLSFixture(t)
	reported := func() (names []string) {
		for _, c := range f.settle().tlsStatus().Certificates {
			names = append(names, c.Name)
		}
		return names
	}
	if got := reported(); !slices.Contains(got, "client") || !slices.Contains(got, "operator") {
		t.Fatalf("with client TLS, the status lists %q", got)
	}
	f.cluster.Spec.TLS.Client.Mode = v1alpha1.TLSDisabled
	if got := reported(); slices.Contains(got, "client") || slices.Contains(got, "operator") || !slices.Contains(got, "peer") {
		t.Errorf("without client TLS, the status lists %q", got)
	}
}

func TestForeignCASecretIsNotAdopted(t *testing.T) {
	f := newTLSFixture(t)
	foreign := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "x-ca"}, Data: map[string][]byte{"a": []byte("b")}}
	f.create(foreign)
	if got := f.settle().toPlannerTLS().CertificateProblem; !strings.HasPrefix(got,
		"Secret x-ca already exists and is not managed by the operator") {
		t.Errorf("got the problem %q", got)
	}
	if err := f.client.Delete(t.Context(), foreign, client.Preconditions{ResourceVersion: &foreign.ResourceVersion}); err != nil {
		t.Fatalf("delete the unmodified Secret: %v", err)
	}
	if got := f.settle().toPlannerTLS(); got.CertificateProblem != "" || !got.ClientCertReady || !got.PeerCertReady {
		t.Errorf("after the Secret was deleted: %+v", got)
	}
}

// The client Secret of cluster x and the members' Secret of cluster x-client both default to the name
// x-client-tls.
func TestSecretNameCollisionBetweenClusters(t *testing.T) {
	f := newTLSFixture(t)
	settle := func(name string) *observedCluster {
		f.cluster.Name, f.cluster.UID = name, types.UID(name)
		return f.settle()
	}
	for _, name := range []string{"x-client", "x", "y", "y-client"} {
		if got := settle(name).toPlannerTLS(); got.CertificateProblem != "" || !got.ClientCertReady || !got.PeerCertReady {
			t.Fatalf("cluster %s cannot start: %+v", name, got)
		}
	}
	for name, want := range map[string]string{
		"x-client-tls": "x-client", "x.client-tls": "x", "y-client-tls": "y", "y-client.tls": "y-client",
	} {
		s := &corev1.Secret{}
		if err := f.client.Get(t.Context(), client.ObjectKey{Namespace: "ns", Name: name}, s); err != nil {
			t.Fatal(err)
		}
		if got := metav1.GetControllerOf(s).Name; got != want {
			t.Errorf("Secret %s belongs to %s, want %s", name, got, want)
		}
	}

	withSet := func(name string) *observedCluster {
		o := settle(name)
		o.podTemplateTLSModes = desiredTLSModes(o.cluster)
		o.statefulSet = (&Reconciler{}).newResourceBuilder(o).StatefulSet(1)
		return o
	}
	const hint = "in Secret x.client-tls, because x-client-tls belongs to another cluster"
	if ready, _ := withSet("x").tlsReadyCondition(); !strings.Contains(ready.Message, hint) {
		t.Errorf("TLSReady says %q, want %q", ready.Message, hint)
	}
	mounted := func() string { return withSet("y-client").statefulSet.Spec.Template.Spec.Volumes[1].Secret.SecretName }
	if got := mounted(); got != "y-client.tls" {
		t.Errorf("y-client mounts %s", got)
	}
	if err := f.client.Delete(t.Context(),
		&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "y-client-tls"}}); err != nil {
		t.Fatal(err)
	}
	if got := mounted(); got != "y-client.tls" {
		t.Errorf("after the preferred name became free, y-client mounts %s", got)
	}
}
