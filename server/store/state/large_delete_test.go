package state

import (
	"context"
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/mvcc"
)

// withLeasedKeys returns a machine that uses large deletes if its feature level allows them. Lease 1 has the
// key a and the given number of keys that start with z.
func withLeasedKeys(t *testing.T, level FeatureLevel, keys int) *testMachine {
	t.Helper()
	m := openMachineOf(t, memory.Opener{}, t.TempDir(), Options{Group: testGroup, MaxTombstonesPerBatch: 1})
	m.bootstrap()
	m.runAll(NewRaiseFeatureLevelCommand(level, []uint64{10, 20, 30}))
	m.do(KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
	m.do(KindPut, putLeased("a", 1))
	for i := range keys {
		m.do(KindPut, putLeased(fmt.Sprint("z", i), 1))
	}
	return m
}

var deleteZ = &pb.DeleteRangeRequest{Key: []byte("z"), RangeEnd: []byte{0}}

// Tombstones are written in the background only from FeatureLevelLargeDeletes on, because older versions
// would never finish such a delete.
func TestLargeDeletesRequireFeatureLevel(t *testing.T) {
	for level, inSteps := range map[FeatureLevel]bool{FeatureLevelLargeDeletes - 1: false, FeatureLevelLargeDeletes: true} {
		m := withLeasedKeys(t, level, 3)
		r := m.runAll(command(t, KindDeleteRange, deleteZ)).DefaultKeyspaceEvents[0]
		if m.KV().HasPendingDeletes() != inSteps || (len(r.LargeDeletes) == 1) != inSteps || (len(r.Events) == 3) == inSteps {
			t.Errorf("at level %d, a delete is published as %+v", level, r)
		}
	}
}

func TestLargeRevokesRequireFeatureLevel(t *testing.T) {
	for level, inSteps := range map[FeatureLevel]bool{FeatureLevelLargeLeaseRevokes - 1: false, FeatureLevelLargeLeaseRevokes: true} {
		m := withLeasedKeys(t, level, 3)
		m.do(KindPut, put("other", "stays"))
		r := m.runAll(command(t, KindLeaseRevoke, &pb.LeaseRevokeRequest{ID: 1})).DefaultKeyspaceEvents[0]
		if m.KV().HasPendingDeletes() != inSteps || (len(r.LargeDeletes) == 1) != inSteps || (len(r.Events) == 4) == inSteps {
			t.Errorf("at level %d, a revocation is published as %+v", level, r)
		}
		// The lease ID may be granted again before the tombstones of the old lease's keys are written.
		m.do(KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
		m.do(KindPut, putLeased("z1", 1))
		for range 2 {
			all, err := m.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
			if keys := fmt.Sprintf("%s", m.LeaseKeys(1)); err != nil || all.Count != 2 || len(all.Kvs) != 2 || keys != "[z1]" {
				t.Errorf("at level %d, %v is left, and the lease has %s: %v", level, all, keys, err)
			}
			m.settle()
		}
	}
}

// A deleted key is detached from its lease immediately. Otherwise responses would depend on how many
// tombstones a member has written.
func TestLeasesOfALargeDelete(t *testing.T) {
	for _, keys := range []int{3, 2 * maxUncachedLeaseKeys} {
		m := withLeasedKeys(t, MaxSupportedFeatureLevel, keys)
		wantKeys := func(want string) {
			t.Helper()
			if got := fmt.Sprintf("%s", m.LeaseKeys(1)); got != want {
				t.Errorf("with %d keys, the lease has %s, want %s", keys, got, want)
			}
		}
		asRoot := func(k CommandKind, r proto.Message) {
			t.Helper()
			if err := m.runAs(m.as("root"), k, r); err != nil {
				t.Fatal(err)
			}
		}
		withUsers(t, m)
		if err := m.runAs(m.as("u"), KindPut, putLeased("b", 1)); !errors.Is(err, auth.ErrPermissionDenied) {
			t.Errorf("with %d keys, a put with the lease of others' keys: %v", keys, err)
		}
		asRoot(KindDeleteRange, deleteZ)
		wantKeys("[a]")
		if err := m.runAs(m.as("u"), KindPut, putLeased("b", 1)); err != nil {
			t.Errorf("with %d keys, a put with the lease of deleted keys: %v", keys, err)
		}

		asRoot(KindPut, put("z0", "without a lease"))
		asRoot(KindLeaseRevoke, &pb.LeaseRevokeRequest{ID: 1})
		asRoot(KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
		asRoot(KindPut, putLeased("z1", 1))
		wantKeys("[z1]")
		m.settle()
		wantKeys("[z1]")
		if r, err := m.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}); err != nil || r.Count != 2 {
			t.Errorf("with %d keys, these are left: %v, %v; want z0 and z1", keys, r, err)
		}
	}
}

func TestRetryWhileDeleting(t *testing.T) {
	stopped, stop := context.WithCancel(t.Context())
	stop()
	for name, c := range map[string]struct {
		ctx       context.Context
		meanwhile func(*testMachine)
		want      error
	}{
		"the delete is finished": {t.Context(), (*testMachine).settle, nil},
		"there are no steps":     {t.Context(), func(m *testMachine) { _ = m.FinishLargeDeletes() }, nil},
		"the caller gives up":    {stopped, func(*testMachine) {}, context.Canceled},
		"the state is closed":    {t.Context(), func(m *testMachine) { _ = m.Close() }, engine.ErrClosed},
	} {
		m := withLeasedKeys(t, MaxSupportedFeatureLevel, 3)
		m.do(KindDeleteRange, deleteZ)
		tries := 0
		err := m.RetryWhileDeletePending(c.ctx, func() error {
			_, _, _, err := m.KV().HashKV(0)
			if tries++; tries == 1 {
				_, hashErr := m.Hash()
				_, copyErr := m.CopyRevisions(0, 1, nil)
				if !errors.Is(hashErr, mvcc.ErrDeletePending) || !errors.Is(copyErr, mvcc.ErrDeletePending) {
					t.Errorf("%s: hash %v, copy %v; want %v", name, hashErr, copyErr, mvcc.ErrDeletePending)
				}
				c.meanwhile(m)
			}
			return err
		})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
