package controllertest

import (
	"context"

	. "github.com/onsi/gomega"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
)

// crashingKeyspaces records the calls that change a keyspace, and crashes the operator after each one.
type crashingKeyspaces struct {
	member.KeyspaceAdmin
	calls *callRecorder
}

func (d crashingKeyspaces) CreateKeyspace(ctx context.Context, endpoints []string, name string, s member.KeyspaceSettings) error {
	return d.calls.record("make", "keyspace", d.KeyspaceAdmin.CreateKeyspace(ctx, endpoints, name, s))
}

func (d crashingKeyspaces) UpdateKeyspaceSettings(
	ctx context.Context, endpoints []string, name string, from, to member.KeyspaceSettings,
) error {
	return d.calls.record("change", "keyspace", d.KeyspaceAdmin.UpdateKeyspaceSettings(ctx, endpoints, name, from, to))
}

func (d crashingKeyspaces) DisarmKeyspaceAlarms(ctx context.Context, endpoints []string, name string) error {
	return d.calls.record("disarm", "keyspace", d.KeyspaceAdmin.DisarmKeyspaceAlarms(ctx, endpoints, name))
}

func (d crashingKeyspaces) DeleteKeyspace(ctx context.Context, endpoints []string, name string) error {
	return d.calls.record("delete", "keyspace", d.KeyspaceAdmin.DeleteKeyspace(ctx, endpoints, name))
}

// reconcileKeyspaceAndCrash runs one reconcile with a new cluster-wide operator that crashes after its first
// mutating call. It returns that call, or "" if there was none.
func (f *keyspaceFixture) reconcileKeyspaceAndCrash(ctx context.Context, k *v1alpha1.MetaStoreKeyspace) (call string) {
	n := newCallRecorder(kube, f.fake)
	n.crashes = true
	r := f.keyspaceReconciler(n, kube)
	members := r.NewKeyspaceClient
	r.WatchNamespace, r.NewKeyspaceClient = "", func(c member.Credentials) member.KeyspaceAdmin { return crashingKeyspaces{members(c), n} }
	defer func() {
		if v := recover(); v != nil {
			if _, ours := v.(crash); !ours {
				panic(v)
			}
			call = n.calls()[0]
		}
	}()
	_, err := r.Reconcile(ctx, ctrl.Request{NamespacedName: client.ObjectKeyFromObject(k)})
	Expect(err).NotTo(HaveOccurred())
	return ""
}
