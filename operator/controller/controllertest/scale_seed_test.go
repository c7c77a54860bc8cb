package controllertest

import (
	"encoding/json"
	"fmt"
	"path"
	"strings"
	"time"

	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// seeder writes copies of objects directly to the API server's etcd, with their status and
// managedFields. That is many times faster than the validated requests that create each of them.
type seeder struct {
	*fixture
	etcd *clientv3.Client
	// backup is the template of all backups. It is not stored itself.
	backup *v1alpha1.MetaStoreBackup
}

func newSeeder(f *fixture) *seeder {
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{etcdURL}})
	Expect(err).NotTo(HaveOccurred())
	s := &seeder{fixture: f, etcd: etcd, backup: f.completeBackup()}
	Expect(etcd.Delete(f.ctx, string(putObjectOp(s.backup, strings.NewReplacer()).KeyBytes()))).To(HaveField("Deleted", BeEquivalentTo(1)))
	return s
}

// addBackups stores the daily backups of a keyspace's schedule.
func (s *seeder) addBackups(keyspace string) {
	var puts []clientv3.Op
	for day := range backupsPerKeyspace {
		b := s.backup.DeepCopy()
		at := metav1.NewTime(b.CreationTimestamp.AddDate(0, 0, -day).Add(-time.Hour).UTC())
		b.Name, b.UID, b.CreationTimestamp = keyspace+at.Format("-20060102-150405"), uuid.NewUUID(), at
		b.Labels[v1alpha1.LabelSchedule], b.Spec.KeyspaceRef.Name = keyspace, keyspace
		b.Annotations[v1alpha1.AnnotationScheduledAt] = at.Format(time.RFC3339)
		b.Status.StartedAt, b.Status.CompletedAt, b.Status.Artifact = &at, &at, resources.BackupArtifactPath(b)
		b.Status.Location = resources.ArtifactURL(b.Spec.Destination, b.Status.Artifact)
		puts = append(puts, putObjectOp(b, strings.NewReplacer()))
	}
	Expect(s.etcd.Txn(s.ctx).Then(puts...).Commit()).Error().NotTo(HaveOccurred())
}

// copyTenant stores a keyspace, its Secret, its schedule and its backups under other names.
func (s *seeder) copyTenant(original string, names []string) {
	k, schedule, secret := &v1alpha1.MetaStoreKeyspace{}, &v1alpha1.MetaStoreBackupSchedule{}, &corev1.Secret{}
	key := client.ObjectKey{Namespace: s.namespace, Name: original}
	Expect(kube.Get(s.ctx, key, k)).To(Succeed())
	Expect(kube.Get(s.ctx, key, schedule)).To(Succeed())
	Expect(kube.Get(s.ctx, client.ObjectKey{Namespace: s.namespace, Name: k.Status.SecretName}, secret)).To(Succeed())
	endpoint := string(secret.Data[resources.KeyspaceSecretEndpointKey])
	for _, name := range names {
		rename := strings.NewReplacer(k.Status.Keyspace, resources.KeyspaceName(s.namespace, name), original, name,
			string(k.UID), string(uuid.NewUUID()), string(schedule.UID), string(uuid.NewUUID()), string(secret.UID), string(uuid.NewUUID()))
		// Rename the endpoint here, because the text replacement on the object's JSON does not reach base64
		// data.
		secret.Data[resources.KeyspaceSecretEndpointKey] = []byte(rename.Replace(endpoint))
		Expect(s.etcd.Txn(s.ctx).Then(putObjectOp(k, rename), putObjectOp(secret, rename), putObjectOp(schedule, rename)).Commit()).
			Error().NotTo(HaveOccurred())
		s.addBackups(name)
	}
}

// awaitWatchCache waits until the API server has loaded the backups that were stored so far.
func (s *seeder) awaitWatchCache() {
	now, err := s.etcd.Get(s.ctx, "/registry/metastore.io/metastorebackups/"+s.namespace+"/",
		append(clientv3.WithLastRev(), clientv3.WithKeysOnly())...)
	Expect(err).NotTo(HaveOccurred())
	newest := client.ObjectKey{Namespace: s.namespace, Name: path.Base(string(now.Kvs[0].Key))}
	Eventually(s.ctx, func() error {
		return kube.Get(s.ctx, newest, &v1alpha1.MetaStoreBackup{}, &client.GetOptions{Raw: &metav1.GetOptions{ResourceVersion: "0"}})
	}).WithPolling(time.Second).WithTimeout(scaleTimeout).Should(Succeed())
}

// putObjectOp returns the etcd operation that stores an object, with rename applied to its key and JSON.
func putObjectOp(o client.Object, rename *strings.Replacer) clientv3.Op {
	kind, err := apiutil.GVKForObject(o, scheme)
	Expect(err).NotTo(HaveOccurred())
	o.GetObjectKind().SetGroupVersionKind(kind)
	o.SetResourceVersion("")
	text, err := json.Marshal(o)
	Expect(err).NotTo(HaveOccurred())
	key := path.Join("/registry", kind.Group, strings.ToLower(kind.Kind)+"s", o.GetNamespace(), o.GetName())
	return clientv3.OpPut(rename.Replace(key), rename.Replace(string(text)))
}

// completeBackup creates a backup with the fields and the managedFields of one that a schedule has taken.
func (f *fixture) completeBackup() *v1alpha1.MetaStoreBackup {
	b := &v1alpha1.MetaStoreBackup{ObjectMeta: metav1.ObjectMeta{
		Namespace: f.namespace, Name: "original", Finalizers: []string{v1alpha1.FinalizerArtifact},
		Labels: map[string]string{v1alpha1.LabelSchedule: "s"}, Annotations: map[string]string{v1alpha1.AnnotationScheduledAt: ""},
	}}
	Expect(yaml.UnmarshalStrict(fmt.Appendf(nil, scaleBackupSpec, "k"), &b.Spec)).To(Succeed())
	Expect(kube.Create(f.ctx, b, client.FieldOwner(resources.FieldManager))).To(Succeed())
	now, sum := metav1.Now(), strings.Repeat("5a", 32)
	b.Status = v1alpha1.MetaStoreBackupStatus{
		ObservedGeneration: 1, StartedAt: &now, CompletedAt: &now, Artifact: "a", Location: "l", Image: resources.DefaultServerImage,
		Manifest: &v1alpha1.BackupManifest{
			Format: 1, CreatedAt: now, ClusterID: "cdf818194e3a8c32", MemberID: "8e9e05c52164694d", Version: "0.2.0",
			Revision: 90000, CompactRevision: 80000, RaftIndex: 95000, RaftTerm: 2, Keys: 1000, Hash: 123456789,
			SnapshotBytes: 4 << 20, StoredBytes: 1 << 20,
			SnapshotSHA256: sum, StoredSHA256: sum, Compression: "zstd", Encryption: "age", Verified: "Checksum",
		},
	}
	for _, t := range []string{v1alpha1.ConditionReady, v1alpha1.ConditionComplete} {
		meta.SetStatusCondition(&b.Status.Conditions, metav1.Condition{
			Type: t, Status: metav1.ConditionTrue, ObservedGeneration: 1, Reason: "Complete",
			Message: "1000 keys at revision 90000, 1048576 bytes",
		})
	}
	Expect(kube.Status().Update(f.ctx, b, client.FieldOwner(resources.FieldManager))).To(Succeed())
	return b
}
