package keyspace

import (
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/keyspace"
)

func TestIsolated(t *testing.T) {
	required := func(c *v1alpha1.MetaStoreCluster) {
		c.Spec.TLS = &v1alpha1.TLSSpec{Client: &v1alpha1.ClientTLS{ClientCertificates: v1alpha1.ClientCertificatesRequired}}
	}
	users := func(c *v1alpha1.MetaStoreCluster) { c.Status.Auth = &v1alpha1.AuthStatus{Enabled: true} }
	peers := func(c *v1alpha1.MetaStoreCluster) {
		c.Status.TLS = &v1alpha1.TLSStatus{Modes: v1alpha1.TLSModes{Peer: v1alpha1.TLSRequired}}
	}
	administrators := func(c *v1alpha1.MetaStoreCluster) { c.Status.TLS.Administrators = true }
	policy := func(c *v1alpha1.MetaStoreCluster) {
		c.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionNetworkPolicyReady, Status: metav1.ConditionTrue}}
	}
	type changes []func(*v1alpha1.MetaStoreCluster)
	for _, c := range []struct {
		name    string
		mode    v1alpha1.TLSMode
		open    bool // open is true if the keyspace has no client CA
		cluster changes
		want    string
	}{
		{"no TLS", v1alpha1.TLSDisabled, true, changes{users, peers}, "NoTLS"},
		{"on the way to TLS", v1alpha1.TLSPermissive, true, changes{users, peers}, "OpenDuringChange"},
		{"an open default", v1alpha1.TLSRequired, false, changes{peers}, "AdministrationOpen"},
		{"certificates that not everybody has to show", v1alpha1.TLSPermissive, false, changes{required, peers}, "AdministrationOpen"},
		{"an open port for members", v1alpha1.TLSRequired, false, changes{users}, "PeersOpen"},
		{"administrators with certificates of their own", v1alpha1.TLSRequired, false, changes{peers, administrators}, "DefaultOpen"},
		{"and clients, too", v1alpha1.TLSRequired, false, changes{peers, administrators, required}, "ClientCertificates"},
		{"users", v1alpha1.TLSPermissive, false, changes{users, peers}, "ClientCertificates"},
		{"certificates", v1alpha1.TLSRequired, false, changes{required, policy}, "ClientCertificates"},
	} {
		o := &observedKeyspace{
			keyspaceObject: &v1alpha1.MetaStoreKeyspace{}, cluster: &v1alpha1.MetaStoreCluster{},
			desiredCredentials: keyspace.Credentials{Endpoint: "x"},
		}
		o.clusterConn.ClusterConnection = &member.ClusterConnection{ClientTLSMode: c.mode}
		o.plannerState.ObservedKeyspace = &member.Keyspace{}
		if !c.open {
			o.plannerState.ObservedKeyspace.Settings.ClientCA = []byte("authority")
		}
		for _, change := range c.cluster {
			change(o.cluster)
		}
		got, known := o.isolatedCondition()
		if !known || got.Reason != c.want || (got.Status == metav1.ConditionTrue) != (c.want == "ClientCertificates") {
			t.Errorf("%s: got %+v", c.name, got)
		}
	}
}

// A keyspace requires client certificates once all members require TLS. Until then, an open keyspace stays
// open.
func TestEnablingTLSDoesNotLockOutClients(t *testing.T) {
	open, shut := &member.Keyspace{}, &member.Keyspace{Settings: member.KeyspaceSettings{ClientCA: []byte("authority")}}
	for _, c := range []struct {
		mode   v1alpha1.TLSMode
		closes map[*member.Keyspace]bool
	}{
		{v1alpha1.TLSDisabled, map[*member.Keyspace]bool{nil: false, open: false, shut: false}},
		{v1alpha1.TLSPermissive, map[*member.Keyspace]bool{nil: true, open: false, shut: true}},
		{v1alpha1.TLSRequired, map[*member.Keyspace]bool{nil: true, open: true, shut: true}},
	} {
		for present, want := range c.closes {
			o := &observedKeyspace{
				clusterConn:  cachedConnection{ClusterConnection: &member.ClusterConnection{ClientTLSMode: c.mode}},
				plannerState: keyspace.State{ObservedKeyspace: present},
			}
			if got := o.requiresClientCert(); got != want {
				t.Errorf("%s, %+v: got %v", c.mode, present, got)
			}
		}
	}
}

// Losing the certificates of a TLS cluster must not open its keyspaces.
func TestMissingCertificatesDoNotOpenKeyspaces(t *testing.T) {
	for _, c := range []struct {
		wanted, have v1alpha1.TLSMode
		authorities  string
		lacks        bool
	}{
		{v1alpha1.TLSDisabled, v1alpha1.TLSDisabled, "", false},
		{v1alpha1.TLSRequired, v1alpha1.TLSDisabled, "", true},
		{v1alpha1.TLSPermissive, v1alpha1.TLSDisabled, "a", true},
		{v1alpha1.TLSRequired, v1alpha1.TLSRequired, "", true},
		{v1alpha1.TLSRequired, v1alpha1.TLSPermissive, "a", false},
		{v1alpha1.TLSDisabled, v1alpha1.TLSPermissive, "a", false},
	} {
		o := &observedKeyspace{cluster: &v1alpha1.MetaStoreCluster{}}
		o.cluster.Spec.TLS = &v1alpha1.TLSSpec{Client: &v1alpha1.ClientTLS{Mode: c.wanted}}
		o.clusterConn.ClusterConnection = &member.ClusterConnection{ClientTLSMode: c.have, CABundle: []byte(c.authorities)}
		if got := o.membersLackCertificates(); got != c.lacks {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestSizesAreReportedInSteps(t *testing.T) {
	const mib = int64(1 << 20)
	var reported []int64
	last := int64(0)
	for size := mib; size <= 1000*mib; size += mib {
		if next := sizeBytesForStatus(last, &member.Keyspace{SizeBytes: size, QuotaBytes: 1000 * mib}); next != last {
			last = next
			reported = append(reported, next)
		}
	}
	if len(reported) != 100 || !slices.IsSorted(reported) || last < 990*mib {
		t.Errorf("%d reports, the last one of %d bytes", len(reported), last)
	}
}

// An additional domain is published once all members are configured with it.
func TestEndpoints(t *testing.T) {
	o := &observedKeyspace{
		keyspaceObject: &v1alpha1.MetaStoreKeyspace{}, cluster: &v1alpha1.MetaStoreCluster{},
		desiredCredentials: keyspace.Credentials{Endpoint: "https://a.x-keyspaces.ns.svc:2379"},
	}
	o.plannerState.Name = "a"
	o.cluster.Spec.Keyspaces = &v1alpha1.KeyspacesSpec{Domains: []string{"stores.example.org"}}
	first, further := o.desiredCredentials.Endpoint, "https://a.stores.example.org:2379"
	if got := o.clientURLs(); !slices.Equal(got, []string{first}) {
		t.Errorf("while members restart: %v", got)
	}
	upToDate := metav1.Condition{Type: v1alpha1.ConditionUpToDate, Status: metav1.ConditionTrue}
	o.cluster.Status.Conditions = []metav1.Condition{upToDate}
	if got := o.clientURLs(); !slices.Equal(got, []string{first, further}) {
		t.Errorf("after that: %v", got)
	}
	o.keyspaceObject.Status.Endpoints, o.cluster.Generation = []string{first, further}, 2
	if got := o.clientURLs(); !slices.Equal(got, []string{first, further}) {
		t.Errorf("while they restart for something else: %v", got)
	}
}

// The status does not name a Secret that belongs to another object.
func TestATakenSecretIsNotReported(t *testing.T) {
	for _, bootstrap := range []*v1alpha1.KeyspaceBootstrap{nil, {Restore: "r"}} {
		o := &observedKeyspace{keyspaceObject: &v1alpha1.MetaStoreKeyspace{}, plannerState: keyspace.State{SecretName: "s"}}
		o.keyspaceObject.Spec.Bootstrap = bootstrap
		if got := o.secretNameForStatus(); got != "s" {
			t.Errorf("its own, with bootstrap %v: got %q", bootstrap, got)
		}
		o.plannerState.SecretNameConflict = true
		if got := o.secretNameForStatus(); got != "" {
			t.Errorf("taken, with bootstrap %v: got %q", bootstrap, got)
		}
	}
}
