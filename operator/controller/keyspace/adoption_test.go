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
		a, err := keyspace.Credentials{}.Renewed("blue", "https://blue", ca.Cert, nil, pki.DefaultLifetimes(), now)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	current, replaced := newAccess(), newAccess()
	earlier := controllerRef(&v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{Name: "blue", UID: "earlier"}})
	for _, c := range []struct {
		name   string
		change func(*observation)
		want   string
	}{
		{"restored", func(*observation) {}, "writable"},
		{"restored before the keyspace exists", func(o *observation) { o.state.Current = nil }, "writable"},
		{"restored, and the keyspace has no CA", func(o *observation) { o.state.Current.Settings.ClientCA = nil }, "writable"},
		{"with a replaced CA", func(o *observation) { o.secret.Data = replaced.MergeInto(nil) }, "untrusted"},
		{"without the CA key", func(o *observation) { delete(o.secret.Data, "ca.key") }, "untrusted"},
		{"with a client certificate in place of the CA", func(o *observation) {
			o.secret.Data["trusted-ca.crt"], o.secret.Data["ca.key"] = current.Client.Cert, current.Client.Key
		}, "untrusted"},
		{"of another keyspace", func(o *observation) { o.secret.Labels[kube.LabelInstance] = "green" }, "taken"},
		{"written by a user", func(o *observation) { o.secret.Labels = nil }, "taken"},
		{"with another controller", func(o *observation) {
			o.secret.OwnerReferences = []metav1.OwnerReference{earlier}
			o.secret.OwnerReferences[0].Kind = "SealedSecret"
		}, "taken"},
		{"with the earlier owner", func(o *observation) { o.secret.OwnerReferences = []metav1.OwnerReference{earlier} }, "left over"},
		{"deleted, with the finalizer", func(o *observation) {
			o.secret.Data, o.secret.DeletionTimestamp = replaced.MergeInto(nil), &metav1.Time{Time: now}
			o.secret.Finalizers = []string{v1alpha1.FinalizerKeyspace}
		}, "abandoned"},
	} {
		o := &observation{
			now: now, credentials: current, object: &v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{Name: "blue", UID: "new"}},
			state: keyspace.State{Name: "blue", Current: &member.Keyspace{Settings: member.KeyspaceSettings{ClientCA: current.TrustedCAs}}},
		}
		o.secret = &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Labels: newSecret(o).Labels}, Data: current.MergeInto(nil)}
		c.change(o)
		var got string
		switch w := &o.state; {
		case o.observeOwnership():
			got = "writable"
		case w.SecretUntrusted:
			got = "untrusted"
		case w.SecretTaken:
			got = "taken"
		case w.SecretAbandoned:
			got = "abandoned"
		case w.Rejected != nil:
			got = "left over"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
