package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"filippo.io/age"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/operator/pki"
)

const (
	bucketName   = "backups"
	bucketUser   = "e2e"
	bucketSecret = "secret-key-of-the-specs"
	bucketRegion = "us-east-1"
)

// bucket is a bucket on a real S3 server with TLS, which runs on the same host as the suite.
type bucket struct {
	address string
	ca      []byte
	client  *minio.Client
}

// startBucket runs the S3 server until the spec ends, on an address that pods can reach.
func startBucket(ctx context.Context) *bucket {
	GinkgoHelper()
	env.requireNodeAccess()
	host := env.addressForPods(ctx)
	b := &bucket{address: freeport.On(host)}
	ca, err := pki.NewCA("bucket", time.Hour, time.Now())
	Expect(err).NotTo(HaveOccurred())
	created, err := pki.IssueCertificate(ca, pki.CertRequest{
		CommonName: bucketName, SubjectAltNames: []string{host}, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, time.Hour, time.Now())
	Expect(err).NotTo(HaveOccurred())
	b.ca = created.CABundle
	dir := GinkgoT().TempDir()
	cert, key, objects, sidecar := filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"), filepath.Join(dir,
		"objects"), filepath.Join(dir, "sidecar")
	Expect(os.WriteFile(cert, created.Cert, 0o600)).To(Succeed())
	Expect(os.WriteFile(key, created.Key, 0o600)).To(Succeed())
	Expect(os.Mkdir(objects, 0o700)).To(Succeed())
	Expect(os.Mkdir(sidecar, 0o700)).To(Succeed())
	server := exec.Command(mustGetenv("S3_SERVER"), "--access", bucketUser, "--secret", bucketSecret, "--region", bucketRegion,
		"--port", b.address, "--quiet", "--cert", cert, "--key", key, "posix", "--sidecar", sidecar, objects)
	server.Stdout, server.Stderr = GinkgoWriter, GinkgoWriter
	Expect(server.Start()).To(Succeed())
	DeferCleanup(func() {
		Expect(server.Process.Kill()).To(Succeed())
		_ = server.Wait() // reports only that the process was killed
	})
	b.connect(ctx)
	return b
}

func (b *bucket) connect(ctx context.Context) {
	GinkgoHelper()
	pool := x509.NewCertPool()
	Expect(pool.AppendCertsFromPEM(b.ca)).To(BeTrue())
	var err error
	b.client, err = minio.New(b.address, &minio.Options{
		Creds: credentials.NewStaticV4(bucketUser, bucketSecret, ""), Secure: true, Region: bucketRegion, MaxRetries: 1,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}},
	})
	Expect(err).NotTo(HaveOccurred())
	Eventually(func(ctx context.Context) error {
		return b.client.MakeBucket(ctx, bucketName, minio.MakeBucketOptions{})
	}).WithContext(ctx).WithTimeout(progressTimeout).Should(Succeed())
}

// addressForPods returns the IP address at which nodes and pods can reach this process.
func (e *environment) addressForPods(ctx context.Context) string {
	GinkgoHelper()
	var nodes corev1.NodeList
	Expect(e.client.List(ctx, &nodes)).To(Succeed())
	Expect(nodes.Items).NotTo(BeEmpty())
	for _, a := range nodes.Items[0].Status.Addresses {
		if a.Type != corev1.NodeInternalIP {
			continue
		}
		route, err := net.Dial("udp", net.JoinHostPort(a.Address, "9")) // sends no packet
		Expect(err).NotTo(HaveOccurred())
		defer route.Close()
		return route.LocalAddr().(*net.UDPAddr).IP.String()
	}
	Fail("node " + nodes.Items[0].Name + " has no address")
	return ""
}

// objectKeys lists the objects in the bucket.
func (b *bucket) objectKeys(ctx context.Context) []string {
	GinkgoHelper()
	var out []string
	for o := range b.client.ListObjects(ctx, bucketName, minio.ListObjectsOptions{Recursive: true}) {
		Expect(o.Err).NotTo(HaveOccurred())
		out = append(out, o.Key)
	}
	return out
}

// head returns the first 64 bytes of a stored object.
func (b *bucket) head(ctx context.Context, name string) []byte {
	GinkgoHelper()
	o, err := b.client.GetObject(ctx, bucketName, name, minio.GetObjectOptions{})
	Expect(err).NotTo(HaveOccurred())
	defer o.Close()
	head := make([]byte, 64)
	_, err = io.ReadFull(o, head)
	Expect(err).NotTo(HaveOccurred())
	return head
}

// destination returns the bucket as a backup destination that uses the credentials in the given Secret.
func (b *bucket) destination(secret string) v1alpha1.BackupDestination {
	return v1alpha1.BackupDestination{ObjectStore: &v1alpha1.ObjectStoreDestination{
		Endpoint: "https://" + b.address, Bucket: bucketName, Prefix: "metastore", Region: bucketRegion,
		CredentialsSecretRef: &v1alpha1.SecretRef{Name: secret}, CASecretRef: &v1alpha1.SecretRef{Name: "bucket-ca"},
	}}
}

// writeSecrets creates the Secrets for backups to the bucket: the server's CA, valid and invalid credentials,
// and an encryption key pair.
func (b *bucket) writeSecrets(ctx context.Context, namespace string) {
	GinkgoHelper()
	key, err := age.GenerateX25519Identity()
	Expect(err).NotTo(HaveOccurred())
	for name, data := range map[string]map[string]string{
		"bucket-ca": {v1alpha1.StoreKeyCA: string(b.ca)},
		"right":     {v1alpha1.StoreKeyAccessKeyID: bucketUser, v1alpha1.StoreKeySecretAccessKey: bucketSecret},
		"wrong":     {v1alpha1.StoreKeyAccessKeyID: bucketUser, v1alpha1.StoreKeySecretAccessKey: "another-key"},
		"keys":      {v1alpha1.EncryptionKeyRecipients: key.Recipient().String(), v1alpha1.EncryptionKeyIdentity: key.String()},
	} {
		Expect(env.client.Create(ctx,
			&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}, StringData: data})).To(Succeed())
	}
}

// expectBucketBackupAndRestore takes an encrypted backup to a bucket, bootstraps another cluster from it, and
// deletes the backup with its artifact. It also checks that invalid credentials are reported.
func (c *cluster) expectBucketBackupAndRestore(ctx context.Context) {
	GinkgoHelper()
	b := startBucket(ctx)
	b.writeSecrets(ctx, c.key.Namespace)
	want, _ := readKeys(ctx, c.serviceClient(ctx), "")

	By("backing up with valid and with invalid credentials")
	c.createBackup(ctx, "in-a-bucket", func(s *v1alpha1.MetaStoreBackupSpec) {
		s.Destination, s.DeletionPolicy = b.destination("right"), v1alpha1.ArtifactDelete
		s.Encryption = &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "keys"}}
	})
	c.createBackup(ctx, "refused", func(s *v1alpha1.MetaStoreBackupSpec) {
		s.Destination, s.BackoffLimit = b.destination("wrong"), new(int32)
	})
	created := c.awaitBackupComplete(ctx, "in-a-bucket")
	Expect(created.Status.Manifest.Encryption).To(Equal("age"))
	Expect(created.Status.Manifest.Keys).To(BeEquivalentTo(len(want)))
	c.awaitBackupFailed(ctx, "refused", "AccessDenied")
	dir := "metastore/" + created.Status.Artifact + "/"
	Expect(b.objectKeys(ctx)).To(HaveLen(2))
	Expect(b.objectKeys(ctx)).To(HaveEach(HavePrefix(dir)))
	Expect(string(b.head(ctx, dir+"snapshot.db.zst.age"))).To(HavePrefix("age-encryption.org/v1"))

	By("bootstrapping another cluster from the backup")
	other := createCluster(ctx, c.key.Namespace, "from-a-bucket", v1alpha1.EngineMemory, 1, func(object *v1alpha1.MetaStoreCluster) {
		object.Spec.Bootstrap = &v1alpha1.BootstrapSpec{Restore: "from-a-bucket"}
	})
	c.createRestore(ctx, "from-a-bucket", v1alpha1.MetaStoreRestoreSpec{
		Mode: v1alpha1.RestoreNewCluster, ClusterName: "from-a-bucket",
		Source: &v1alpha1.RestoreSource{BackupRef: &v1alpha1.BackupRef{Name: "in-a-bucket"}},
	})
	other.awaitReady(ctx)
	c.awaitRestore(ctx, "from-a-bucket", v1alpha1.ConditionComplete)
	got, _ := readKeys(ctx, other.serviceClient(ctx), "")
	Expect(got).To(Equal(want))

	By("deleting the backup while another one remains")
	c.createBackup(ctx, "stays", func(s *v1alpha1.MetaStoreBackupSpec) { s.Destination = b.destination("right") })
	stays := c.awaitBackupComplete(ctx, "stays")
	Expect(env.client.Delete(ctx, created)).To(Succeed())
	env.awaitDeleted(ctx, created)
	Expect(b.objectKeys(ctx)).To(HaveEach(HavePrefix("metastore/" + stays.Status.Artifact + "/")))
}
