package kube

import (
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields/managedfieldstest"
	"k8s.io/client-go/applyconfigurations"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

func desiredStatefulSet(image string) *appsv1.StatefulSet {
	cluster := &v1alpha1.MetaStoreCluster{
		ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "x", UID: "u"},
		Spec:       v1alpha1.MetaStoreClusterSpec{Replicas: 3, Engine: v1alpha1.EngineMemory},
	}
	return WithContentHashAnnotation(resources.NewBuilder(cluster, image, v1alpha1.EffectiveTuning{}).StatefulSet(1))
}

// appliedThenChanged returns a StatefulSet that the operator has applied and another client has then changed,
// with the managedFields that the API server would record.
func appliedThenChanged(t *testing.T, change func(*appsv1.StatefulSet)) *appsv1.StatefulSet {
	t.Helper()
	desired := desiredStatefulSet("image:1")
	server := managedfieldstest.NewTestFieldManager(applyconfigurations.NewTypeConverter(clientgoscheme.Scheme), desired.GroupVersionKind())
	if err := server.Apply(&unstructured.Unstructured{Object: toUnstructuredForApply(desired)}, resources.FieldManager, true); err != nil {
		t.Fatal(err)
	}
	live := &appsv1.StatefulSet{}
	read := func() {
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(server.Live().(*unstructured.Unstructured).Object,
			live); err != nil {
			t.Fatal(err)
		}
	}
	read()
	if change == nil {
		return live
	}
	change(live)
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(live)
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Update(&unstructured.Unstructured{Object: fields}, "somebody"); err != nil {
		t.Fatal(err)
	}
	live = &appsv1.StatefulSet{}
	read()
	return live
}

func TestAnObjectDiffersWhenItOrAnOwnedFieldHasChanged(t *testing.T) {
	container := func(s *appsv1.StatefulSet) *corev1.Container { return &s.Spec.Template.Spec.Containers[0] }
	for _, c := range []struct {
		name   string
		change func(*appsv1.StatefulSet)
		// lost is the field that now has another owner, or empty.
		lost string
	}{
		{"nobody has touched it", nil, ""},
		{"other replicas", func(s *appsv1.StatefulSet) { *s.Spec.Replicas = 3 }, ""},
		{"another image", func(s *appsv1.StatefulSet) { container(s).Image = "image:2" }, "spec.template.spec.containers.0.image"},
		{"another port", func(s *appsv1.StatefulSet) {
			container(s).Ports[0].ContainerPort = 9
		}, "spec.template.spec.containers.0.ports.0"},
		{"a port less", func(s *appsv1.StatefulSet) {
			container(s).Ports = container(s).Ports[1:]
		}, "spec.template.spec.containers.0.ports.0"},
		{"a port more", func(s *appsv1.StatefulSet) {
			container(s).Ports = append([]corev1.ContainerPort{{Name: "a", ContainerPort: 1, Protocol: corev1.ProtocolTCP}},
				container(s).Ports...)
		}, ""},
		{"a variable more", func(s *appsv1.StatefulSet) {
			container(s).Env = append(container(s).Env, corev1.EnvVar{Name: "X", Value: "1"})
		}, ""},
		{"a container before the operator's", func(s *appsv1.StatefulSet) {
			s.Spec.Template.Spec.Containers = append([]corev1.Container{{Name: "sidecar", Image: "proxy:1"}},
				s.Spec.Template.Spec.Containers...)
		}, ""},
		{"another command", func(s *appsv1.StatefulSet) {
			container(s).Command = append(container(s).Command, "--x")
		}, "spec.template.spec.containers.0.command"},
		{"limits, where none are wanted", func(s *appsv1.StatefulSet) {
			container(s).Resources.Limits = corev1.ResourceList{
				corev1.ResourceMemory: *s.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage(),
			}
		}, ""},
		{"a label more", func(s *appsv1.StatefulSet) { s.Labels["team"] = "a" }, ""},
		{"a label less", func(s *appsv1.StatefulSet) {
			delete(s.Labels, "app.kubernetes.io/part-of")
		}, "metadata.labels.app.kubernetes.io/part-of"},
		{"no owner", func(s *appsv1.StatefulSet) { s.OwnerReferences = nil }, "metadata.ownerReferences"},
	} {
		live := appliedThenChanged(t, c.change)
		if got := FirstUnownedFieldPath(desiredStatefulSet("image:1"), live); got != c.lost {
			t.Errorf("%s: lost %q, want %q in %s", c.name, got, c.lost, live.ManagedFields)
		}
		if got := differsFromLive(desiredStatefulSet("image:1"), live); got != (c.lost != "") {
			t.Errorf("%s: differs %v", c.name, got)
		}
	}
	if !differsFromLive(desiredStatefulSet("image:2"), appliedThenChanged(t, nil)) {
		t.Error("another image is wanted, and nothing differs")
	}
	if !differsFromLive(desiredStatefulSet("image:1"), (*appsv1.StatefulSet)(nil)) {
		t.Error("there is no StatefulSet, and nothing differs")
	}
}

func TestRevertedObjectIsAppliedWithBackoff(t *testing.T) {
	var c ApplyBackoff
	cluster := client.ObjectKey{Namespace: "ns", Name: "x"}
	now, applied := time.Unix(0, 0), 0
	desired := desiredStatefulSet("image:1")
	for end := now.Add(time.Hour); now.Before(end); now = now.Add(100 * time.Millisecond) {
		if again, _ := c.NeedsApply(cluster, "set", desired, nil, now); again {
			c.RecordApply(cluster, "set", desired, now)
			applied++
		}
	}
	if applied < maxAppliesBeforeBackoff || applied > 30 {
		t.Errorf("applied %d times in an hour", applied)
	}
	if again, contest := c.NeedsApply(cluster, "set", desired, nil, now); again ||
		!strings.HasPrefix(contest, "Another client keeps deleting set; ") {
		t.Errorf("it is applied again: %v, without a word: %q", again, contest)
	}
	if again, _ := c.NeedsApply(cluster, "set", desiredStatefulSet("image:2"), nil, now); !again {
		t.Error("another image has to wait")
	}
	if again, _ := c.NeedsApply(cluster, "set", desired, nil, now.Add(maxApplyBackoff)); !again {
		t.Error("it is never applied again")
	}
	if c.ForgetCluster(cluster); len(c.lastApplyByObjectKey) != 0 {
		t.Errorf("left are %v", c.lastApplyByObjectKey)
	}
}

func TestConflictMessageNamesFieldAndManager(t *testing.T) {
	live := appliedThenChanged(t, func(s *appsv1.StatefulSet) { s.Spec.Template.Spec.Containers[0].Image = "image:2" })
	got := describeApplyConflict("StatefulSet/x", desiredStatefulSet("image:1"), live)
	if !strings.HasPrefix(got, "somebody keeps reverting spec.template.spec.containers.0.image of StatefulSet/x; ") {
		t.Error(got)
	}
}
