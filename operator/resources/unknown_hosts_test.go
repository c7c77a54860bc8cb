package resources

import (
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func TestRejectingUnknownHostsAllowsTheClustersOwnNames(t *testing.T) {
	c := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Name: "store", Namespace: "apps"}}
	c.Spec.Keyspaces = &v1alpha1.KeyspacesSpec{RejectUnknownHosts: true, DefaultHosts: []string{"lb.example.org"}}
	env := map[string]string{}
	for _, v := range (Builder{cluster: c}).WithKeyspaceDomains(KeyspaceDomains(c, "k.test"), "k.test").memberEnvVars() {
		env[v.Name] = v.Value
	}
	if env["ETCD_REJECT_UNKNOWN_HOSTS"] != "true" {
		t.Errorf("the environment is %v", env)
	}
	hosts := strings.Split(env["ETCD_DEFAULT_KEYSPACE_HOSTS"], ",")
	operators := strings.Replace(MemberHost(c, 0), "store-0", "*", 1)
	for _, want := range []string{operators, "store", "store.apps.svc.k.test", "lb.example.org"} {
		if !slices.Contains(hosts, want) {
			t.Errorf("%s is not among %v", want, hosts)
		}
	}
}
