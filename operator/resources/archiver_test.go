package resources

import (
	"reflect"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"metastore.io/metastore/api/v1alpha1"
)

func archiverOf(c *v1alpha1.MetaStoreCluster, to v1alpha1.BackupDestination, uidPolicy UIDPolicy) ArchiverBuilder {
	a := ArchiverBuilder{Cluster: c, Image: "registry.test/metastore:1", UIDPolicy: uidPolicy, Schedule: &v1alpha1.MetaStoreBackupSchedule{
		ObjectMeta: metav1.ObjectMeta{Name: "nightly", Namespace: "apps", UID: "5d0a7c1e-0000-4000-8000-000000000004"},
		Spec: v1alpha1.MetaStoreBackupScheduleSpec{
			Changes:  &v1alpha1.ChangesSpec{},
			Template: v1alpha1.BackupTemplate{Spec: backupOf(c.Name, "", v1alpha1.BackupSettings{Destination: to}).Spec},
		},
	}}
	if to.PVC != nil {
		a.DestinationPVC = NewDestinationPVC("apps", to.PVC)
	}
	return a
}

func TestGoldenArchiver(t *testing.T) {
	cluster := archiverOf(full(), toVolume(), OperatorAssignsUIDs)
	cluster.SecretsHash = "1a2b"
	cluster.MemberConnection = MemberConnection{
		Endpoints: []string{"https://a:2379", "https://b:2379"}, CASecretName: "full-tls", UseAdminCert: true,
		AuthEnabled: true, ClusterID: "c1",
	}

	keyspace := archiverOf(one(), toBucket(), OperatorAssignsUIDs)
	spec := &keyspace.Schedule.Spec
	keyspace.Cluster, spec.Template.Spec.ClusterRef, spec.Template.Spec.KeyspaceRef =
		nil, v1alpha1.ClusterRef{}, &v1alpha1.KeyspaceRef{Name: "blue"}
	spec.Changes = &v1alpha1.ChangesSpec{EverySeconds: ptr[int32](1), KeepDays: ptr[int32](7)}
	spec.Template.Spec.Encryption = &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "age"}}
	keyspace.MemberConnection = MemberConnection{
		Endpoints: []string{"https://blue:2379"}, CASecretName: "blue-keyspace", CACertDataKey: "ca.crt",
		ClientCertSecretName: "blue-keyspace",
	}
	golden(t, "archiver.yaml", cluster.Deployment(), keyspace.Deployment())
}

func TestSameOutput(t *testing.T) {
	type settings = v1alpha1.MetaStoreBackupSpec
	for name, c := range map[string]struct {
		change func(*ArchiverBuilder, *settings)
		same   bool
	}{
		"inputs are missing": {func(a *ArchiverBuilder, _ *settings) { *a = ArchiverBuilder{Schedule: a.Schedule} }, true},
		"image":              {func(a *ArchiverBuilder, _ *settings) { a.Image = "other" }, true},
		"credentials": {func(_ *ArchiverBuilder, s *settings) {
			s.Destination.ObjectStore.CredentialsSecretRef.Name = "other"
		}, true},
		"encryption":         {func(_ *ArchiverBuilder, s *settings) { s.Encryption = nil }, false},
		"recipients' Secret": {func(_ *ArchiverBuilder, s *settings) { s.Encryption.SecretRef.Name = "other" }, false},
		"recipients":         {func(a *ArchiverBuilder, _ *settings) { a.AgeRecipientsHash = "other" }, false},
		"endpoint": {func(_ *ArchiverBuilder, s *settings) {
			s.Destination.ObjectStore.Endpoint = "https://other.example.org"
		}, false},
		"prefix": {func(_ *ArchiverBuilder, s *settings) { s.Destination.ObjectStore.Prefix = "other" }, false},
		"server-side encryption": {func(_ *ArchiverBuilder, s *settings) {
			s.Destination.ObjectStore.ServerSideEncryption = "AES256"
		}, false},
		"PVC":       {func(_ *ArchiverBuilder, s *settings) { s.Destination = toVolume() }, false},
		"retention": {func(a *ArchiverBuilder, _ *settings) { a.Schedule.Spec.Changes.KeepDays = ptr[int32](30) }, false},
		"keyspace of the same name": {func(_ *ArchiverBuilder, s *settings) {
			s.KeyspaceRef, s.ClusterRef = &v1alpha1.KeyspaceRef{Name: s.ClusterRef.Name}, v1alpha1.ClusterRef{}
		}, false},
	} {
		a := archiverOf(one(), toBucket(), OperatorAssignsUIDs)
		spec := &a.Schedule.Spec.Template.Spec
		a.AgeRecipientsHash, spec.Encryption = "1a2b", &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "age"}}
		live := a.Deployment()
		c.change(&a, spec)
		if got := a.WritesSameArchiveAs(live); got != c.same {
			t.Errorf("%s: got %t, want %t", name, got, c.same)
		}
	}
}

// kubectl drain refuses to evict a pod with an emptyDir, and autoscalers keep its node.
func TestAnArchiverHasNoLocalStorage(t *testing.T) {
	for _, v := range archiverOf(one(), toBucket(), OperatorAssignsUIDs).Deployment().Spec.Template.Spec.Volumes {
		if v.EmptyDir != nil {
			t.Errorf("the volume %s is an emptyDir", v.Name)
		}
	}
}

func TestPodsThatShareAPVCShareANode(t *testing.T) {
	a := archiverOf(one(), toVolume(), OperatorAssignsUIDs)
	archiver := a.Deployment().Spec.Template
	jobs := RestoreJobBuilder{Builder: builder(t, full()), Restore: &v1alpha1.MetaStoreRestore{}}
	before := jobs.RestoreVolumeJob("fill", RestoreSource{Destination: toVolume()}, RestoreVolumeOptions{}).Spec.Template.DeepCopy()
	job := jobs.RestoreVolumeJob("fill", RestoreSource{Destination: toVolume()}, RestoreVolumeOptions{}).Spec.Template
	ColocateByPVC(&job, MountedDestinationPVC(&job.Spec))
	for _, pod := range []corev1.PodTemplateSpec{archiver, job} {
		terms := pod.Spec.Affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution
		wanted := labels.SelectorFromSet(terms[len(terms)-1].LabelSelector.MatchLabels)
		if !wanted.Matches(labels.Set(archiver.Labels)) || !wanted.Matches(labels.Set(job.Labels)) {
			t.Errorf("a pod wants to be near %s, but the pods have %v and %v", wanted, archiver.Labels, job.Labels)
		}
	}
	if after := jobs.RestoreVolumeJob("fill", RestoreSource{Destination: toVolume()}, RestoreVolumeOptions{}).
		Spec.Template; !reflect.DeepEqual(*before, after) {
		t.Error("the affinity of the cluster was changed")
	}
	a.DestinationPVC.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}
	if affinity := a.Deployment().Spec.Template.Spec.Affinity; affinity != nil {
		t.Errorf("all nodes can mount the claim, but the pod has %+v", affinity)
	}
}

func TestRestoreJobsPassTheRecoveryTarget(t *testing.T) {
	jobs := RestoreJobBuilder{Builder: builder(t, one()), Restore: &v1alpha1.MetaStoreRestore{}}
	for _, c := range []struct {
		until v1alpha1.RestoreUntil
		want  []string
	}{
		{v1alpha1.RestoreUntil{Time: "2026-03-01T14:02:00+01:00"}, []string{"--until=2026-03-01T14:02:00+01:00"}},
		{v1alpha1.RestoreUntil{Revision: ptr[int64](7), Keyspace: "blue"}, []string{"--until-revision=7", "--keyspace=blue"}},
		{
			v1alpha1.RestoreUntil{Time: "2026-03-01T13:02:00Z", Revision: ptr[int64](7)},
			[]string{"--until=2026-03-01T13:02:00Z", "--until-revision=7"},
		},
	} {
		from := RestoreSource{Destination: toBucket(), RecoveryTarget: &c.until}
		for _, pod := range []corev1.PodSpec{
			jobs.VerifySourceJob("verify", from).Spec.Template.Spec,
			jobs.RestoreVolumeJob("fill", from, RestoreVolumeOptions{}).Spec.Template.Spec,
			jobs.KeyspaceRestoreJob("load", from, &corev1.Secret{}).Spec.Template.Spec,
		} {
			if args := pod.Containers[0].Args; slices.ContainsFunc(c.want, func(arg string) bool { return !slices.Contains(args, arg) }) {
				t.Errorf("got %v, want %v among them", args, c.want)
			}
		}
	}
}
