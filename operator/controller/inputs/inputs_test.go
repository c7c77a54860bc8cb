package inputs

import (
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// fixture is a backup of the available cluster x, with the other objects in its namespace.
type fixture struct {
	spec    v1alpha1.MetaStoreBackupSpec
	cluster *v1alpha1.MetaStoreCluster
	pod     *corev1.Pod
	objects []client.Object
}

func named(name string) metav1.ObjectMeta { return metav1.ObjectMeta{Namespace: "ns", Name: name} }

func memberPod(name string) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: named(name)}
	p.Labels = resources.SelectorLabels("x")
	return p
}

func (s *fixture) addSecret(name string, keys ...string) *corev1.Secret {
	secret := &corev1.Secret{ObjectMeta: named(name), Data: map[string][]byte{}}
	for _, key := range keys {
		secret.Data[key] = []byte("value")
	}
	s.objects = append(s.objects, secret)
	return secret
}

func toBucket(s *fixture) {
	s.spec.Destination.ObjectStore = &v1alpha1.ObjectStoreDestination{CredentialsSecretRef: &v1alpha1.SecretRef{Name: "s3"}}
}

func encrypted(s *fixture) {
	s.spec.Encryption = &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "age"}}
}

func withTLSAndAuth(s *fixture) {
	s.pod.Annotations = map[string]string{resources.AnnotationTLSModes: "client-Required.peer-Required"}
	s.cluster.Status.Auth = &v1alpha1.AuthStatus{Enabled: true}
}

func withCertificates(s *fixture) {
	s.addSecret("x-client-tls", corev1.TLSCertKey, corev1.TLSPrivateKeyKey)
	s.addSecret("x-tls", "client-ca.crt")
}

func withPassword(s *fixture) { s.addSecret("x-auth", corev1.BasicAuthPasswordKey) }

func forKeyspace(s *fixture) {
	s.cluster, s.spec.KeyspaceRef = nil, &v1alpha1.KeyspaceRef{Name: "blue"}
}

// unreadyKeyspace adds the keyspace blue, whose Ready condition is false, and its Secret.
func unreadyKeyspace(reason string) func(*fixture) {
	return func(s *fixture) {
		k := &v1alpha1.MetaStoreKeyspace{ObjectMeta: named("blue")}
		k.UID, k.Status.SecretName = "one", "blue-keyspace"
		k.Status.Conditions = []metav1.Condition{
			{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: reason, Message: "it says so"},
		}
		s.objects = append(s.objects, k)
		s.addSecret("blue-keyspace", resources.KeyspaceSecretEndpointKey).OwnerReferences = []metav1.OwnerReference{
			*metav1.NewControllerRef(k, v1alpha1.GroupVersion.WithKind(v1alpha1.KindMetaStoreKeyspace)),
		}
	}
}

func find(t *testing.T, changes []func(*fixture)) BackupPodInputs {
	t.Helper()
	s := &fixture{cluster: &v1alpha1.MetaStoreCluster{ObjectMeta: named("x")}, pod: memberPod("x-0")}
	s.spec.ClusterRef.Name = "x"
	s.cluster.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionAvailable, Status: metav1.ConditionTrue}}
	for _, change := range changes {
		change(s)
	}
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	if err := corev1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	c := fake.NewClientBuilder().WithScheme(scheme).WithObjects(append(s.objects, s.pod)...).Build()
	owner := &v1alpha1.MetaStoreBackup{ObjectMeta: named("a"), Spec: s.spec}
	found, err := BackupPodInputsRequest{
		CachedReader: c, APIReader: c, Owner: owner, Spec: &owner.Spec, SpecFieldPath: "spec", Cluster: s.cluster,
	}.ResolveInputs(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func with(changes ...func(*fixture)) []func(*fixture) { return changes }

func TestFindReportsMissingInputs(t *testing.T) {
	for _, c := range []struct {
		name    string
		changes []func(*fixture)
		// input is true for a user error, which fails the backup after a short wait.
		input           bool
		reason, message string
	}{
		{"no cluster", with(func(s *fixture) { s.cluster = nil }), true, "ClusterMissing", "MetaStoreCluster x does not exist"},
		{
			"no PVC", with(func(s *fixture) { s.spec.Destination.PVC = &v1alpha1.PVCDestination{ClaimName: "none"} }),
			true, "ClaimMissing", "PersistentVolumeClaim none does not exist",
		},
		{
			"incomplete bucket credentials", with(toBucket, func(s *fixture) { s.addSecret("s3", v1alpha1.StoreKeyAccessKeyID) }),
			true, "SecretInvalid",
			"Secret s3, referenced by spec.destination.objectStore.credentialsSecretRef, has no key secret-access-key",
		},
		{"no encryption key", with(encrypted), true, "SecretMissing", "spec.encryption.secretRef references Secret age"},
		{"no identity for a restore test", with(encrypted, func(s *fixture) {
			s.spec.Verify = v1alpha1.VerifyRestoreTest
			s.addSecret("age", v1alpha1.EncryptionKeyRecipients)
		}), true, "SecretInvalid", "has no key identity"},
		{"no CA", with(withTLSAndAuth), false, "CertificatesMissing", "Secret x-tls"},
		{"no root password", with(withTLSAndAuth, withCertificates), false, "CredentialsMissing", "no root password"},
		{
			"no keyspace", with(forKeyspace), true, "KeyspaceMissing",
			"MetaStoreKeyspace blue does not exist; create it, or reference another one in spec.keyspaceRef",
		},
		{"an unavailable keyspace", with(forKeyspace, unreadyKeyspace("ClusterUnavailable")), false, "KeyspaceNotReady", "it says so"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := find(t, c.changes).WaitReason
			if got == nil || got.NeedsUserAction != c.input || got.Reason != c.reason || !strings.Contains(got.Message, c.message) {
				t.Errorf("got %+v, want %s (input: %t) with %q", got, c.reason, c.input, c.message)
			}
		})
	}
}

func TestFindMembers(t *testing.T) {
	for _, c := range []struct {
		name    string
		changes []func(*fixture)
		want    resources.MemberConnection
	}{
		{"a corrupt member is skipped", with(func(s *fixture) {
			s.objects = append(s.objects, memberPod("x-1"))
			s.cluster.Status.Alarms = []v1alpha1.AlarmStatus{{Type: v1alpha1.AlarmCorrupt, MemberID: "a0", Member: "x-0"}}
		}), resources.MemberConnection{Endpoints: []string{"http://x-1.x-peers.ns.svc:2379"}}},
		{"TLS and authentication", with(withTLSAndAuth, withCertificates, withPassword), resources.MemberConnection{
			Endpoints: []string{"https://x-0.x-peers.ns.svc:2379"}, CASecretName: "x-tls",
			ClientCertSecretName: "x-client-tls", AuthEnabled: true,
		}},
		{
			"a full keyspace is readable", with(forKeyspace, unreadyKeyspace("Full")),
			resources.MemberConnection{Endpoints: []string{"value"}},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := find(t, c.changes); got.WaitReason != nil || !reflect.DeepEqual(got.MemberConnection, c.want) {
				t.Errorf("got %+v and %+v, want %+v", got.MemberConnection, got.WaitReason, c.want)
			}
		})
	}
}
