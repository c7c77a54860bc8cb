package resources_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

func TestKeyspaceNamesDoNotCollide(t *testing.T) {
	long := strings.Repeat("x", 63)
	valid := regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	seen := map[string]string{}
	for _, o := range [][2]string{{"a-b", "c"}, {"a", "b-c"}, {"a", "b.c"}, {long, "a"}, {long, "b"}, {"a", long + "." + long[:30]}} {
		name, object := resources.KeyspaceName(o[0], o[1]), o[0]+"/"+o[1]
		if !valid.MatchString(name) {
			t.Errorf("%s has the keyspace %q, which is no DNS label", object, name)
		}
		if other, taken := seen[name]; taken {
			t.Errorf("%s and %s share the keyspace %s", object, other, name)
		}
		seen[name] = object
	}
	// Changing the naming rule would disconnect existing objects from their data.
	if got := resources.KeyspaceName("tenants", "blue"); got != "tenants-blue-kgohuq7iqjbxh57s" {
		t.Errorf("tenants/blue has the keyspace %s", got)
	}
}

func TestKeyspaceDomains(t *testing.T) {
	c := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Name: "store", Namespace: "apps"}}
	names := resources.ServerCertDNSNames(c, resources.RoleClient, "kube.test")
	if got := resources.KeyspaceDomains(c, "kube.test"); len(got) > 0 {
		t.Errorf("without spec.keyspaces, the domains are %v", got)
	}
	c.Spec.Keyspaces = &v1alpha1.KeyspacesSpec{Domains: []string{
		"stores.example.org", "store-keyspaces.apps.svc", "kube.test", "apps.svc", "store-peers.apps.svc.kube.test",
	}}
	want := []string{
		"store-keyspaces.apps.svc", "store-keyspaces.apps.svc.kube.test", "store-keyspaces.apps", "store-keyspaces", "stores.example.org",
	}
	if got := resources.KeyspaceDomains(c, "kube.test"); !slices.Equal(got, want) {
		t.Errorf("the domains are %v, want %v", got, want)
	}
	// These domains contain the members' DNS names, so the operator's own requests would be routed to
	// keyspaces instead of members.
	if got, want := resources.UnusableKeyspaceDomains(c, "kube.test"), []string{
		"kube.test", "apps.svc", "store-peers.apps.svc.kube.test",
	}; !slices.Equal(got, want) {
		t.Errorf("the unusable domains are %v, want %v", got, want)
	}
	for _, domain := range want {
		names = append(names, "*."+domain)
	}
	if got := resources.ServerCertDNSNames(c, resources.RoleClient, "kube.test"); !slices.Equal(got, names) {
		t.Errorf("the certificate for clients names %v, want %v", got, names)
	}
	for _, name := range resources.ServerCertDNSNames(c, resources.RolePeer, "kube.test") {
		if strings.Contains(name, "keyspaces") {
			t.Errorf("the certificate for members names %s", name)
		}
	}
}

func TestVersionsWithoutKeyspaces(t *testing.T) {
	for release, lacks := range map[string]bool{
		"0.1.0": true, "v0.1.7": true, "0.2.0-rc.1": false, "0.2.0": false, "1.0.0": false, "latest": false, "": false,
	} {
		if got := resources.VersionPredatesKeyspaces(release); got != lacks {
			t.Errorf("%q lacks keyspaces: %v", release, got)
		}
	}
}
