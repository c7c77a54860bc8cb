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
type dyingKeyspaces struct {
	member.Keyspaces
	calls *counter
}

func (d dyingKeyspaces) CreateKeyspace(ctx context.Context, endpoints []string, name string, s member.KeyspaceSettings) error {
	return d.calls.count("make", "keyspace", d.Keyspaces.CreateKeyspace(ctx, endpoints, name, s))
}

func (d dyingKeyspaces) SetKeyspace(ctx context.Context, endpoints []string, name string, from, to member.KeyspaceSettings) error {
	return d.calls.count("change", "keyspace", d.Keyspaces.SetKeyspace(ctx, endpoints, name, from, to))
}

func (d dyingKeyspaces) DisarmKeyspace(ctx context.Context, endpoints []string, name string) error {
	return d.calls.count("disarm", "keyspace", d.Keyspaces.DisarmKeyspace(ctx, endpoints, name))
}

func (d dyingKeyspaces) DeleteKeyspace(ctx context.Context, endpoints []string, name string) error {
	return d.calls.count("delete", "keyspace", d.Keyspaces.DeleteKeyspace(ctx, endpoints, name))
}

// reconcileKeyspaceAndCrash runs one reconcile with a new cluster-wide operator that crashes after its first
// mutating call. It returns that call, or "" if there was none.
func (f *stores) passOnce(ctx context.Context, k *v1alpha1.MetaStoreKeyspace) (call string) {
	n := counting(kube, f.fake)
	n.crashes = true
	r := f.keeper(n, kube)
	members := r.Members
	r.Namespace, r.Members = "", func(c member.Credentials) member.Keyspaces { return dyingKeyspaces{members(c), n} }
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
