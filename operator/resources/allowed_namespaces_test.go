package resources_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

func TestAllowsNamespace(t *testing.T) {
	allow := func(from v1alpha1.NamespacesFrom, s *metav1.LabelSelector) *v1alpha1.KeyspacesSpec {
		return &v1alpha1.KeyspacesSpec{AllowedNamespaces: &v1alpha1.AllowedNamespaces{From: from, Selector: s}}
	}
	tenants := &metav1.LabelSelector{MatchLabels: map[string]string{"tenant": "yes"}}
	broken := &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "tenant", Operator: "Like"}}}
	for _, tc := range []struct {
		name               string
		spec               *v1alpha1.KeyspacesSpec
		own, tenant, other bool
	}{
		{name: "without spec.keyspaces"},
		{name: "by default", spec: &v1alpha1.KeyspacesSpec{}, own: true},
		{name: "Same", spec: allow(v1alpha1.NamespacesSame, nil), own: true},
		{name: "All", spec: allow(v1alpha1.NamespacesAll, nil), own: true, tenant: true, other: true},
		{name: "Selector", spec: allow(v1alpha1.NamespacesSelector, tenants), tenant: true},
		{
			name: "an empty selector", spec: allow(v1alpha1.NamespacesSelector, &metav1.LabelSelector{}), own: true,
			tenant: true, other: true,
		},
		{name: "Selector without a selector", spec: allow(v1alpha1.NamespacesSelector, nil)},
		{name: "a broken selector", spec: allow(v1alpha1.NamespacesSelector, broken)},
	} {
		cluster := &v1alpha1.MetaStoreCluster{
			ObjectMeta: metav1.ObjectMeta{Name: "store", Namespace: "apps"}, Spec: v1alpha1.MetaStoreClusterSpec{Keyspaces: tc.spec},
		}
		for _, n := range []struct {
			name   string
			labels map[string]string
			want   bool
		}{
			{"apps", nil, tc.own}, {"blue", map[string]string{"tenant": "yes"}, tc.tenant},
			{"other", map[string]string{"tenant": "no"}, tc.other},
		} {
			if got := resources.AllowsNamespace(cluster,
				&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: n.name, Labels: n.labels}}); got != n.want {
				t.Errorf("%s: the cluster in apps admits %s: %v", tc.name, n.name, got)
			}
		}
	}
}
