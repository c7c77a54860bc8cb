package inputs

import (
	"context"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// podsOnly is a fake API server that holds only pods.
type podsOnly struct {
	client.Client
	pods []corev1.Pod
}

func (p podsOnly) List(_ context.Context, list client.ObjectList, _ ...client.ListOption) error {
	list.(*corev1.PodList).Items = p.pods
	return nil
}

func (p podsOnly) Get(_ context.Context, key client.ObjectKey, _ client.Object, _ ...client.GetOption) error {
	return apierrors.NewNotFound(schema.GroupResource{}, key.Name)
}

// During a rolling restart, some members require the admin certificate while others do not trust it yet. A
// backup Job that presents the admin certificate can use any member that requires it.
func TestBackupsPresentTheAdminCertificate(t *testing.T) {
	pod := func(name string, annotations map[string]string) corev1.Pod {
		return corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: annotations}}
	}
	knows := map[string]string{resources.AnnotationAdminCA: "true"}
	for name, c := range map[string]struct {
		pods []corev1.Pod
		want bool
	}{
		"nobody knows it":     {[]corev1.Pod{pod("x-0", nil), pod("x-1", nil)}, false},
		"the first knows it":  {[]corev1.Pod{pod("x-0", knows), pod("x-1", nil)}, true},
		"the second knows it": {[]corev1.Pod{pod("x-0", nil), pod("x-1", knows)}, true},
		"all know it":         {[]corev1.Pod{pod("x-0", knows), pod("x-1", knows)}, true},
	} {
		api := podsOnly{pods: c.pods}
		f := &inputResolver{
			BackupPodInputsRequest: BackupPodInputsRequest{
				CachedReader: api, APIReader: api, Cluster: &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Name: "x"}},
			},
		}
		if err := f.resolveMemberEndpoints(t.Context()); err != nil || f.MemberConnection.UseAdminCert != c.want {
			t.Errorf("%s: the Job shows it: %t, %v", name, f.MemberConnection.UseAdminCert, err)
		}
	}
}

func TestStableMembersIntersectEveryQuorum(t *testing.T) {
	c := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Name: "x"}}
	for replicas, want := range map[int32][]int{1: {0}, 3: {0, 1, 2}, 5: {0, 1, 2}, 7: {0, 1, 2, 3}} {
		if c.Spec.Replicas = replicas; !slices.Equal(archiverEndpointOrdinals(c), want) {
			t.Errorf("of %d members: got %v, want %v", replicas, archiverEndpointOrdinals(c), want)
		}
	}
	c.Spec.Replicas, c.Status.Alarms = 5, []v1alpha1.AlarmStatus{{Type: v1alpha1.AlarmCorrupt, Member: "x-1"}}
	if got := archiverEndpointOrdinals(c); !slices.Equal(got, []int{0, 2, 3}) {
		t.Errorf("with a corrupt member: got %v", got)
	}
}
