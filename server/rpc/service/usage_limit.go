package service

import (
	"context"
	"time"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/sys/pace"
)

// tenantScanRestFactor limits a tenant's usage scans to 5 % of a CPU: the next one waits this many times as long as the
// last one worked.
const tenantScanRestFactor = 19

// usageSlots lets a member run one usage scan for throttled callers and one for the others, so that tenants cannot
// delay an administrator.
type usageSlots struct{ tenantSlot, adminSlot chan struct{} }

func newUsageSlots() usageSlots {
	return usageSlots{tenantSlot: make(chan struct{}, 1), adminSlot: make(chan struct{}, 1)}
}

// usageLimiter limits the usage scans of one keyspace.
type usageLimiter struct {
	*usageSlots
	// ownLock guards restUntil, and lets only one of a tenant's requests queue for tenantSlot.
	ownLock   chan struct{}
	restUntil time.Time
}

func newUsageLimiter(member *usageSlots) *usageLimiter {
	return &usageLimiter{usageSlots: member, ownLock: make(chan struct{}, 1)}
}

// pacedScan is a scan of the key index that calls pause between its steps.
type pacedScan func(pause func() error) error

// runUsageScan runs scan once the caller's limits allow it.
func (s *Keyspace) runUsageScan(ctx context.Context, scan pacedScan) error {
	return s.usageLimiter.run(ctx, s.limits.Throttles(ctx), scan)
}

func (l *usageLimiter) run(ctx context.Context, isThrottled bool, scan pacedScan) error {
	if !isThrottled {
		return withSemaphoreSlot(ctx, l.adminSlot, func() error {
			_, err := RunPaced(ctx, scan)
			return err
		})
	}
	return withSemaphoreSlot(ctx, l.ownLock, func() error {
		if err := call.Sleep(ctx, max(time.Until(l.restUntil), 0)); err != nil {
			return err
		}
		return withSemaphoreSlot(ctx, l.tenantSlot, func() error {
			worked, err := RunPaced(ctx, scan)
			l.restUntil = time.Now().Add(tenantScanRestFactor * worked) // a canceled scan counts too
			return err
		})
	})
}

// RunPaced runs scan as background work, and returns its duration without the pauses.
func RunPaced(ctx context.Context, scan pacedScan) (worked time.Duration, err error) {
	pacer := pace.New()
	stepStart := time.Now()
	err = scan(func() error {
		worked += time.Since(stepStart)
		err := pacer.Pause(ctx)
		stepStart = time.Now()
		return err
	})
	return worked + time.Since(stepStart), err
}
