package resources

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"metastore.io/metastore/api/v1alpha1"
)

func backupOf(cluster, name string, settings v1alpha1.BackupSettings) *v1alpha1.MetaStoreBackup {
	return &v1alpha1.MetaStoreBackup{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "apps", UID: "5d0a7c1e-0000-4000-8000-000000000002"},
		Spec:       v1alpha1.MetaStoreBackupSpec{ClusterRef: v1alpha1.ClusterRef{Name: cluster}, BackupSettings: settings},
	}
}

func toVolume() v1alpha1.BackupDestination {
	return v1alpha1.BackupDestination{PVC: &v1alpha1.PVCDestination{
		ClaimName: "backups", SubPath: "store/daily",
		Create: &v1alpha1.CreatedClaim{Size: resource.MustParse("5Gi"), StorageClassName: ptr("slow")},
	}}
}

func toBucket() v1alpha1.BackupDestination {
	return v1alpha1.BackupDestination{ObjectStore: &v1alpha1.ObjectStoreDestination{
		Endpoint: "https://s3.example.org:9000", Bucket: "backups", Prefix: "store", Region: "eu-1",
		CredentialsSecretRef: &v1alpha1.SecretRef{Name: "store"}, CASecretRef: &v1alpha1.SecretRef{Name: "store-ca"},
	}}
}

func TestGoldenBackup(t *testing.T) {
	const image = "registry.test/metastore:1"
	plain := backupOf("one", "plain",
		v1alpha1.BackupSettings{Destination: v1alpha1.BackupDestination{PVC: &v1alpha1.PVCDestination{ClaimName: "backups"}}})
	encrypted := backupOf("full", "encrypted", v1alpha1.BackupSettings{
		Destination: toVolume(), Compression: v1alpha1.BackupCompressionNone, Verify: v1alpha1.VerifyRestoreTest,
		Encryption:   &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "age"}},
		BackoffLimit: ptr[int32](0),
		Resources:    &v1alpha1.MemberResources{Limits: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("500Mi")}},
	})
	remote := backupOf("secure", "remote", v1alpha1.BackupSettings{
		Destination: toBucket(), Encryption: &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "age"}},
	})
	golden(t, "backup.yaml",
		NewBackupJob(plain, one(), image, OperatorAssignsUIDs, nil,
			MemberConnection{Endpoints: []string{"http://one-0.one-peers.apps.svc:2379"}}, 3600),
		NewBackupJob(encrypted, full(), image, OperatorAssignsUIDs, nil, MemberConnection{
			Endpoints: []string{"https://a:2379", "https://b:2379"}, CASecretName: "full-tls", AuthEnabled: true, ClusterID: "c1",
		}, 600),
		NewBackupJob(remote, secure(), image, OperatorAssignsUIDs, nil, MemberConnection{
			Endpoints: []string{"https://a:2379"}, CASecretName: "secure-tls", ClientCertSecretName: "secure-client-tls",
		}, 60),
		NewBackupDeletionJob(encrypted, full(), image, OperatorAssignsUIDs, nil, false),
		NewBackupDeletionJob(remote, nil, image, OperatorAssignsUIDs, nil, false),
		NewDestinationPVC("apps", encrypted.Spec.Destination.PVC))
}

func TestLocations(t *testing.T) {
	for _, tc := range []struct {
		d                  v1alpha1.BackupDestination
		artifact, location string
	}{
		{toVolume(), "store/daily/apps/one/b/5d0a7c1e", "pvc://backups/store/daily/apps/one/b/5d0a7c1e"},
		{toBucket(), "apps/one/b/5d0a7c1e", "s3://backups/store/apps/one/b/5d0a7c1e"},
		{v1alpha1.BackupDestination{PVC: &v1alpha1.PVCDestination{ClaimName: "c"}}, "apps/one/b/5d0a7c1e", "pvc://c/apps/one/b/5d0a7c1e"},
	} {
		artifact := BackupArtifactPath(backupOf("one", "b", v1alpha1.BackupSettings{Destination: tc.d}))
		if location := ArtifactURL(tc.d, artifact); artifact != tc.artifact || location != tc.location {
			t.Errorf("got %s at %s, want %s at %s", artifact, location, tc.artifact, tc.location)
		}
	}
}

// A cluster and a keyspace can have the same name.
func TestBackupOfKeyspace(t *testing.T) {
	cluster := backupOf("one", "b", v1alpha1.BackupSettings{Destination: toBucket()})
	k := cluster.DeepCopy()
	k.Spec.ClusterRef, k.Spec.KeyspaceRef = v1alpha1.ClusterRef{}, &v1alpha1.KeyspaceRef{Name: "one"}
	other := k.DeepCopy()
	other.Spec.KeyspaceRef.Name = "two"
	if SameBackupSource(&cluster.Spec, &k.Spec) || SameBackupSource(&k.Spec, &other.Spec) ||
		!SameBackupSource(&k.Spec, &k.DeepCopy().Spec) {
		t.Error("backups of a cluster and of keyspaces are mixed up")
	}
	if got := BackupArtifactPath(k); got != "apps/one/b/5d0a7c1e" {
		t.Errorf("got %s", got)
	}
	j := NewBackupJob(k, nil, "image", OperatorAssignsUIDs, nil, MemberConnection{
		Endpoints: []string{"https://one.test:2379"}, CASecretName: "one-keyspace", CACertDataKey: "ca.crt",
		ClientCertSecretName: "one-keyspace",
	}, 60)
	if args := strings.Join(j.Spec.Template.Spec.Containers[0].Args, " "); !strings.Contains(args,
		"--cacert=/etc/metastore/members/ca.crt") {
		t.Errorf("the Job runs %s", args)
	}
	if ofCluster := NewBackupJob(cluster, one(), "image", OperatorAssignsUIDs, nil, MemberConnection{},
		60); ofCluster.Labels["app.kubernetes.io/instance"] == j.Labels["app.kubernetes.io/instance"] {
		t.Errorf("both Jobs have the labels %v", j.Labels)
	}
}

// An artifact's path must not change once it is recorded in the backup's status or in the arguments of its
// Job.
func TestArtifactPathsAreStable(t *testing.T) {
	b := backupOf("one", "b", v1alpha1.BackupSettings{Destination: toBucket()})
	if got, want := ArtifactPathFromJob(NewBackupJob(b, one(), "image", OperatorAssignsUIDs, nil, MemberConnection{}, 60)),
		BackupArtifactPath(b); got != want {
		t.Errorf("the Job takes %s, want %s", got, want)
	}
	deletion := func() string {
		c := one()
		c.Status.ClusterID = "c1"
		return strings.Join(NewBackupDeletionJob(b, c, "image", OperatorAssignsUIDs, nil, false).Spec.Template.Spec.Containers[0].Args, " ")
	}
	if got := deletion(); strings.Contains(got, "--cluster-id") {
		t.Errorf("the backup has a place of its own, but an older server may not know the flag: %s", got)
	}
	b.Status.Artifact = "apps/one/b"
	if got := BackupArtifactPath(b); got != "apps/one/b" {
		t.Errorf("got %s", got)
	}
	if got := deletion(); !strings.Contains(got, "--cluster-id=c1") {
		t.Errorf("the backup of another cluster may be there: %s", got)
	}
}

func TestJobNamesFitAndDiffer(t *testing.T) {
	long := strings.Repeat("a", 100)
	seen := map[string]bool{}
	for _, owner := range []string{"b", long, long[:99] + "b"} {
		for _, name := range []string{BackupJobName(owner), BackupDeletionJobName(owner)} {
			if len(name) > maxJobNameLength || seen[name] {
				t.Errorf("the Job of %s is called %s, which is too long or another's", owner, name)
			}
			seen[name] = true
		}
	}
}

func TestDerivedNamesAreValidWhereverTheOwnerHasADot(t *testing.T) {
	for dot := 1; dot < 99; dot++ {
		owner := strings.Repeat("a", dot) + "." + strings.Repeat("b", 99-dot)
		for _, name := range []string{
			BackupJobName(owner), BackupDeletionJobName(owner), RestoreJobName(owner, "verify"), KeyspaceName("apps", owner),
		} {
			if errs := append(validation.IsDNS1123Subdomain(name), validation.IsValidLabelValue(name)...); len(errs) > 0 {
				t.Errorf("%s, derived from %s: %v", name, owner, errs)
			}
		}
	}
	// Job names must not change, because an upgraded operator has to find the Jobs that the previous version
	// created.
	prefix := strings.Repeat("a", 42) + "-"
	if name := BackupJobName(prefix + "nightly"); !strings.HasPrefix(name, prefix+"-") {
		t.Errorf("a valid name has changed to %s", name)
	}
}

func TestBackupDeadline(t *testing.T) {
	if got := BackupDeadlineSeconds(&v1alpha1.BackupSettings{}); got != 3600 {
		t.Errorf("left out, the deadline is %d", got)
	}
	if got := BackupDeadlineSeconds(&v1alpha1.BackupSettings{ActiveDeadlineSeconds: ptr[int64](7)}); got != 7 {
		t.Errorf("of 7 s the deadline is %d", got)
	}
}
