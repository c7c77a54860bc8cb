package keyspace

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/plan/keyspace"
)

func TestSecretAdoption(t *testing.T) {
	now := time.Now()
	newAccess := func() keyspace.Credentials {
		ca, err := pki.NewCA("members", time.Hour, now)
		if err != nil {
			t.Fatal(err)
		}
		a, err := keyspace.Credentials{}.RenewIfNeeded("blue", "https://blue", ca.Cert, nil, pki.DefaultLifetimes(), now)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	current, replaced := newAccess(), newAccess()
	earlier := controllerOwnerRef(&v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{Name: "blue", UID: "earlier"}})
	for _, c := range []struct {
		name   string
		change func(*observedKeyspace)
		want   string
	}{
		{"restored", func(*observedKeyspace) {}, "writable"},
		{"restored before the keyspace exists", func(o *observedKeyspace) { o.plannerState.ObservedKeyspace = nil }, "writable"},
		{"restored, and the keyspace has no CA", func(o *observedKeyspace) {
			o.plannerState.ObservedKeyspace.Settings.ClientCA = nil
		}, "writable"},
		{"with a replaced CA", func(o *observedKeyspace) { o.credentialsSecret.Data = replaced.MergeIntoSecretData(nil) }, "untrusted"},
		{"without the CA key", func(o *observedKeyspace) { delete(o.credentialsSecret.Data, "ca.key") }, "untrusted"},
		{"with a client certificate in place of the CA", func(o *observedKeyspace) {
			o.credentialsSecret.Data["trusted-ca.crt"], o.credentialsSecret.Data["ca.key"] = current.ClientCert.Cert, current.ClientCert.Key
		}, "untrusted"},
		{"of another keyspace", func(o *observedKeyspace) { o.credentialsSecret.Labels[kube.LabelInstance] = "green" }, "taken"},
		{"written by a user", func(o *observedKeyspace) { o.credentialsSecret.Labels = nil }, "taken"},
		{"with another controller", func(o *observedKeyspace) {
			o.credentialsSecret.OwnerReferences = []metav1.OwnerReference{earlier}
			o.credentialsSecret.OwnerReferences[0].Kind = "SealedSecret"
		}, "taken"},
		{"with the earlier owner", func(o *observedKeyspace) {
			o.credentialsSecret.OwnerReferences = []metav1.OwnerReference{earlier}
		}, "left over"},
		{"deleted, with the finalizer", func(o *observedKeyspace) {
			o.credentialsSecret.Data, o.credentialsSecret.DeletionTimestamp = replaced.MergeIntoSecretData(nil), &metav1.Time{Time: now}
			o.credentialsSecret.Finalizers = []string{v1alpha1.FinalizerKeyspace}
		}, "abandoned"},
	} {
		o := &observedKeyspace{
			now: now, desiredCredentials: current,
			cluster:        &v1alpha1.MetaStoreCluster{},
			keyspaceObject: &v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{Name: "blue", UID: "new"}},
			plannerState: keyspace.State{
				Name: "blue", ObservedKeyspace: &member.Keyspace{Settings: member.KeyspaceSettings{ClientCA: current.TrustedCAs}},
			},
		}
		o.credentialsSecret = &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Labels: newSecret(o).Labels}, Data: current.MergeIntoSecretData(nil),
		}
		c.change(o)
		var got string
		switch w := &o.plannerState; {
		case o.checkSecretOwnership():
			got = "writable"
		case w.SecretCAUntrusted:
			got = "untrusted"
		case w.SecretNameConflict:
			got = "taken"
		case w.OrphanedSecretHasFinalizer:
			got = "abandoned"
		case w.ClusterRejectionReason != nil:
			got = "left over"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
