package service

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestTenantRestsBetweenUsageScansAndDelaysNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		base := newUsageSlots()
		a, b := newUsageLimiter(&base), newUsageLimiter(&base)
		waitOf := func(l *usageLimiter, isTenant bool) (waited time.Duration) {
			start := time.Now()
			_ = l.run(t.Context(), isTenant, func(func() error) error {
				waited = time.Since(start)
				time.Sleep(time.Second)
				return context.Canceled
			})
			return waited
		}
		waitOf(a, true)
		second := make(chan time.Duration)
		go func() { second <- waitOf(a, true) }()
		synctest.Wait()
		if other, admin := waitOf(b, true), waitOf(a, false); other != 0 || admin != 0 {
			t.Errorf("another tenant waits for %v, and an administrator for %v", other, admin)
		}
		if got := <-second; got != tenantScanRestFactor*time.Second {
			t.Errorf("the second scan waits for %v", got)
		}
	})
}
