package cluster

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// The newest request must be kept when the oldest is dropped, regardless of which PVCs list them.
func TestOldestRequestsGoFirst(t *testing.T) {
	listing := func(words []string) *corev1.PersistentVolumeClaim {
		return &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{annotationRequests: strings.Join(words, " ")}}}
	}
	var words []string
	for i := range maxRequests + 1 {
		words = append(words, fmt.Sprint("restore/", i))
	}
	claims := []*corev1.PersistentVolumeClaim{listing(words[1:]), listing(words[:maxRequests])}
	want := strings.Join(words[1:], " ")
	for range 2 {
		for _, c := range claims {
			if all := Requests(claims...); lacksRequests(c, all) {
				patch := map[string]any{}
				NoteRequests(patch, all)
				c.Annotations[annotationRequests] = fmt.Sprint(patch[annotationRequests])
			}
		}
	}
	for i, c := range claims {
		if got := c.Annotations[annotationRequests]; got != want {
			t.Errorf("claim %d lists %s", i, got)
		}
	}
}

// A keyspace restore is executed only once, even after all volumes were replaced.
func TestNewClaimsLearnOfRestoredKeyspaces(t *testing.T) {
	r := &v1alpha1.MetaStoreRestore{ObjectMeta: metav1.ObjectMeta{Name: "back"}}
	claimWith := func(patch map[string]any) *corev1.PersistentVolumeClaim {
		c := &corev1.PersistentVolumeClaim{}
		for name, value := range patch {
			metav1.SetMetaDataAnnotation(&c.ObjectMeta, name, fmt.Sprint(value))
		}
		return c
	}
	noted := map[string]any{}
	NoteKeyspaceRestored(noted, r, nil)
	o := &observation{cluster: &v1alpha1.MetaStoreCluster{}, claims: map[int]*corev1.PersistentVolumeClaim{0: claimWith(noted), 1: {}}}
	replaced := claimWith(identity(o, plan.Step{Ordinal: 1}, o.claims[1]))
	if !KeyspaceRestored(r, []*corev1.PersistentVolumeClaim{replaced}) {
		t.Errorf("the new claim has %v", replaced.Annotations)
	}
}

// Being bootstrapped is tied to the object's UID, and survives replacing the object without its annotations.
func TestHasBegun(t *testing.T) {
	k := &v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{UID: "one"}}
	if !HasBegun(k) {
		t.Error("a keyspace without a restore waits for one")
	}
	k.Spec.Bootstrap = &v1alpha1.KeyspaceBootstrap{Restore: "r"}
	if HasBegun(k) {
		t.Error("a new keyspace has begun")
	}
	patch := map[string]any{}
	NoteBegun(patch, k)
	k.Annotations = map[string]string{annotationBegun: fmt.Sprint(patch[annotationBegun])}
	if !HasBegun(k) {
		t.Error("the note has no effect")
	}
	another := k.DeepCopy()
	if another.UID = "two"; HasBegun(another) {
		t.Error("another object with a copy of the note has begun")
	}
	k.Annotations = nil
	if k.Status.SecretName = "s"; !HasBegun(k) {
		t.Error("a keyspace whose clients have a Secret waits for its restore")
	}
}
