package replication_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// These tests repeat, without depending on timing, what TestRandomStandby has found.

// newScenario returns a world whose standby has caught up, and the name of its only tenant.
func newScenario(t *testing.T) (w *world, tenant string) {
	t.Parallel()
	w = newWorld(t, 1, t.Logf, slog.New(slog.DiscardHandler))
	w.settle()
	return w, w.primary.tenants()[0]
}

func TestStartMakesTenantsOfFormerPrimaryReplicasAtOnce(t *testing.T) {
	w, tenant := newScenario(t)
	w.promote(w.standby, defaultKeyspace, func() {})
	w.swapRoles()
	r, err := w.standby.replicas.Start(w.standby.adminCtx(), &metastorepb.ReplicaStartRequest{
		Source: &metastorepb.ReplicaSource{Endpoints: []string{w.primary.relay.address}},
	})
	w.standby.must(err)
	if len(r.Keyspaces) != 1 || r.Keyspaces[0].Phase != metastorepb.ReplicaPhase_REPLICA_FOLLOWING {
		t.Errorf("a forced promotion would now leave keyspace %s fenced: %v", tenant, r)
	}
}

func TestDiscardReplacesTenantThatMovedAway(t *testing.T) {
	w, tenant := newScenario(t)
	w.moveAway()
	w.settle()
	w.replacePrimaryData(func() {})
	w.detach() // ends with a discard
	w.primary.create(tenant)
	w.write(w.primary, tenant)
	w.settle()
}

// The snapshot's revision is just short of a multiple of a forced new cluster's bump above the standby's.
func TestStandbyFollowsRestoreOfBumpedSnapshot(t *testing.T) {
	w, tenant := newScenario(t)
	w.other.wipe()
	w.other.restoreSnapshots(w.primary.backUp(), 950_000_000)
	w.other.start()
	bumped := w.other.backUp()
	w.other.wipe()
	w.other.start()
	w.settle()
	w.primary.relay.cut()
	w.abandon(tenant)
	w.primary.restoreTenant(bumped, tenant)
	w.primary.restoreTenant(bumped, tenant) // the second restore must keep the record of the first
	w.write(w.primary, tenant)
	w.settle()
}

// messageHook is a log handler that calls a function with each message of a member.
type messageHook func(message string)

func (messageHook) Enabled(context.Context, slog.Level) bool { return true }

func (h messageHook) WithAttrs([]slog.Attr) slog.Handler { return h }

func (h messageHook) WithGroup(string) slog.Handler { return h }

func (h messageHook) Handle(_ context.Context, r slog.Record) error {
	h(r.Message)
	return nil
}

// The tenant is restored after the standby has decided to compare its keys with a snapshot, and before it has one.
func TestStandbyFollowsRestoreDuringResync(t *testing.T) {
	t.Parallel()
	var armed atomic.Bool
	resyncing := make(chan struct{})
	restored, resume := context.WithCancel(t.Context())
	defer resume()
	pauseResync := messageHook(func(message string) {
		if strings.HasSuffix(message, "needs a new snapshot") && armed.Swap(false) {
			close(resyncing)
			<-restored.Done()
		}
	})
	w := newWorld(t, 1, t.Logf, slog.New(pauseResync))
	tenant := w.primary.tenants()[0]
	w.write(w.primary, tenant)
	w.settle()
	w.primary.relay.cut()
	w.write(w.primary, tenant)
	w.writeAndCompact()
	armed.Store(true)
	w.heal()
	select {
	case <-resyncing:
	case <-time.After(patience):
		t.Fatal("the standby does not ask for a snapshot")
	}
	w.abandon(tenant)
	w.primary.restoreTenant(w.backup, tenant)
	resume()
	w.settle()
}

// The tenants are deleted in the opposite order of the detach, so some are gone by the time it gets to them.
func TestDetachCompletesWhileTenantsAreDeleted(t *testing.T) {
	w, _ := newScenario(t)
	const count = 40
	for i := range count {
		w.primary.create(fmt.Sprint("extra-", i))
	}
	for i := range count { // one deadline for each tenant, because the standby copies them one after another
		eventually(t, func() error {
			if r := w.standby.status()[fmt.Sprint("extra-", i)]; r.GetPhase() != metastorepb.ReplicaPhase_REPLICA_FOLLOWING {
				return fmt.Errorf("the standby does not follow tenant %d: %v", i, r)
			}
			return nil
		})
	}
	w.primary.relay.cut()
	var deleting sync.WaitGroup
	defer deleting.Wait()
	deleting.Go(func() {
		for i := count - 1; i >= 0; i-- {
			request := &metastorepb.KeyspaceDeleteRequest{Name: fmt.Sprint("extra-", i), Now: true}
			if _, err := w.standby.keyspaces.Delete(w.standby.adminCtx(), request); err != nil {
				t.Error(err)
			}
		}
	})
	_, err := w.standby.replicas.Detach(w.standby.adminCtx(), &metastorepb.ReplicaDetachRequest{})
	w.standby.must(err)
	for name, r := range w.standby.status() {
		if r.Phase != metastorepb.ReplicaPhase_REPLICA_PROMOTED {
			t.Errorf("keyspace %s was not detached: %v", name, r)
		}
	}
}
