package node

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/mvcc/testutil"

	"metastore.io/metastore/hack/test/prereq"
)

// etcd runs this test only against its embedded server, so the conformance suites do not include it.
func TestSoakEtcdsCompactionHashTestPasses(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	n := startReady(t, defaultConfig(t))[0]
	client := clientFor(t, n, "127.0.0.1")
	member := hashedMember{client, pb.NewMaintenanceClient(client.ActiveConnection())}
	testutil.TestCompactionHash(t.Context(), t, member, 1000)
}

// hashedMember implements testutil.CompactionHashTestCase.
type hashedMember struct {
	kv          clientv3.KV
	maintenance pb.MaintenanceClient
}

func (m hashedMember) Put(ctx context.Context, key, value string) error {
	_, err := m.kv.Put(ctx, key, value)
	return err
}

func (m hashedMember) Delete(ctx context.Context, key string) error {
	_, err := m.kv.Delete(ctx, key)
	return err
}

func (m hashedMember) Compact(ctx context.Context, rev int64) error {
	_, err := m.kv.Compact(ctx, rev, clientv3.WithCompactPhysical())
	return err
}

func (m hashedMember) Defrag(ctx context.Context) error {
	_, err := m.maintenance.Defragment(ctx, &pb.DefragmentRequest{})
	return err
}

func (m hashedMember) HashByRev(ctx context.Context, rev int64) (testutil.KeyValueHash, error) {
	r, err := m.maintenance.HashKV(ctx, &pb.HashKVRequest{Revision: rev})
	return testutil.KeyValueHash{
		Hash: r.GetHash(), CompactRevision: r.GetCompactRevision(), Revision: r.GetHeader().GetRevision(),
	}, err
}
