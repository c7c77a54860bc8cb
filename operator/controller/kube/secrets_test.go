package kube

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

func TestOrphanedSecretStillBelongsToItsCluster(t *testing.T) {
	c := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Name: "x"}}
	yes := true
	owner := func(name string) []metav1.OwnerReference {
		return []metav1.OwnerReference{{Kind: v1alpha1.KindMetaStoreCluster, Name: name, Controller: &yes}}
	}
	for _, test := range []struct {
		name   string
		labels map[string]string
		owners []metav1.OwnerReference
		other  bool
	}{
		{"own", resources.CommonLabels("x"), owner("x"), false},
		{"own, with another label", resources.CommonLabels("y"), owner("x"), false},
		{"own, without an owner", resources.CommonLabels("x"), nil, false},
		{"another cluster's", resources.CommonLabels("x-client"), owner("x-client"), true},
		{"another cluster's, without an owner", resources.CommonLabels("x-client"), nil, true},
		{"own, without an owner, with the label of a GitOps tool", resources.CommonLabels("team-a"), nil, false},
		{"a person's", map[string]string{LabelInstance: "release"}, nil, false},
	} {
		s := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "x-client-tls", Labels: test.labels, OwnerReferences: test.owners}}
		if got := belongsToOtherCluster(s, c); got != test.other {
			t.Errorf("%s: got %v", test.name, got)
		}
	}
}

// Argo CD labels the Secrets of its Application "shop", which is also how the cluster's name begins.
func TestOrphanedSecretWithOverwrittenLabelIsReused(t *testing.T) {
	c := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Name: "shop-db"}}
	for _, name := range []string{
		resources.CASecretName(c.Name), resources.RootPasswordSecretName(c.Name),
		resources.MemberTLSSecretName(c.Name), resources.ClientSecretName(c.Name),
	} {
		s := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: resources.CommonLabels("shop")}}
		if belongsToOtherCluster(s, c) {
			t.Errorf("%s is taken for another cluster's", name)
		}
	}
}

func TestIsKeyspaceSecret(t *testing.T) {
	owned := func(uid types.UID) metav1.ObjectMeta {
		return metav1.ObjectMeta{OwnerReferences: []metav1.OwnerReference{{Name: "blue", UID: uid, Controller: ptr.To(true)}}}
	}
	orphan := func(of string, finalizers ...string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Labels: resources.CommonLabels(resources.KeyspaceName("tenants", of)), Finalizers: finalizers}
	}
	for _, c := range []struct {
		name          string
		secret        metav1.ObjectMeta
		deleted, want bool
	}{
		{"its own", owned("one"), false, true},
		{"of an earlier object", owned("zero"), true, false},
		{"without an owner", orphan("blue", v1alpha1.FinalizerKeyspace), false, false},
		{"orphaned by the deletion", orphan("blue", v1alpha1.FinalizerKeyspace), true, true},
		{"orphaned by an earlier deletion", orphan("blue"), true, false},
		{"orphaned by the deletion of another object", orphan("green", v1alpha1.FinalizerKeyspace), true, false},
	} {
		k := &v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{Namespace: "tenants", Name: "blue", UID: "one"}}
		if c.deleted {
			k.DeletionTimestamp = &metav1.Time{}
		}
		if got := IsKeyspaceSecret(&corev1.Secret{ObjectMeta: c.secret}, k); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}
