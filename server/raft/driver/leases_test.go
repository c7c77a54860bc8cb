package driver

import (
	"testing"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// expiryCounter counts the expired leases of each keyspace.
type expiryCounter struct {
	NopObserver
	leases map[state.KeyspaceID]int
}

func (e expiryCounter) ObserveExpiredLeases(in state.KeyspaceID, _ uint64, ids []lease.ID) {
	e.leases[in] += len(ids)
}

// Mass expiry of leases in one keyspace does not delay expiry in the others.
func TestLeaseExpiryIsFairAcrossKeyspaces(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	seen := expiryCounter{leases: map[state.KeyspaceID]int{}}
	d.cfg.Observer = seen
	// This tick interval limits expiry to two leases per tick.
	d.cfg.TickInterval = 2 * time.Second / maxLeaseExpiriesPerSecond
	for k, granted := range []int{100, 1, 100, 1} {
		r := lease.NewEmptyRegistry(engine.KeyPrefix(k + 1))
		for i := range granted {
			if err := r.Grant(engine.NewBatch(), lease.ID(i+1), 1); err != nil {
				t.Fatal(err)
			}
		}
		r.Promote(d.leaseClockNow().Add(-time.Minute), 0)
		d.leaderState.leaseRegistries = append(d.leaderState.leaseRegistries, keyspaceLeases{r, state.KeyspaceID(k)})
	}
	for range 10 {
		d.expireLeases()
	}
	if n := seen.leases; n[1] != 1 || n[3] != 1 || n[0]+n[2] != 18 || n[0] < 8 || n[2] < 8 {
		t.Errorf("expired after ten ticks: %v", n)
	}
}
