package service

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/engine"
)

// A snapshot is canceled if its client reads nothing for snapshotIdleTimeout.
func TestSnapshotThatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newTestKeyspace(t)
		ctx, end := context.WithCancel(t.Context())
		slots, began, sent := make(chan struct{}, 1), time.Now(), 0
		err := s.SendSnapshot(ctx, slots, func() error { return nil }, func([]byte, int64) error {
			if sent++; sent == 1 { // the client is slow to read the first chunk, but stays within the timeout
				time.Sleep(snapshotIdleTimeout - time.Second)
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		})
		end() // fail the blocked send, as the transport does when a handler returns
		if took := time.Since(began); status.Code(err) != codes.DeadlineExceeded || took != 2*snapshotIdleTimeout-time.Second {
			t.Errorf("ended after %v: %v", took, err)
		}
		if len(slots) != 0 {
			t.Error("the slot is still taken")
		}
	})
}

func TestRetentionLimit(t *testing.T) {
	// Sizes are in MiB: total, used and spare.
	for name, c := range map[string]struct {
		quota    int64
		sizes    [][3]int64
		canceled bool
	}{
		"idle store above its quota":        {1000, [][3]int64{{1200, 1100, 0}, {1200, 1100, 0}}, false},
		"small variation at the quota":      {1000, [][3]int64{{1000, 1000, 0}, {1030, 1000, 0}}, false},
		"data grows":                        {1000, [][3]int64{{100, 100, 0}, {1000, 1000, 0}}, false},
		"volume has spare space":            {1000, [][3]int64{{900, 900, 5000}, {1800, 900, 4000}}, false},
		"half of the free quota":            {1000, [][3]int64{{600, 600, 50}, {850, 600, 50}}, false},
		"more than half of the free quota":  {1000, [][3]int64{{600, 600, 50}, {851, 600, 50}}, true},
		"compaction under NOSPACE":          {1000, [][3]int64{{1000, 1000, 0}, {1000, 100, 0}}, true},
		"older snapshot retains most":       {1000, [][3]int64{{780, 600, 0}, {850, 600, 0}}, false},
		"older snapshot has ended":          {1000, [][3]int64{{800, 600, 0}, {600, 600, 0}, {810, 600, 0}}, true},
		"no quota, within the spare space":  {-1, [][3]int64{{600, 600, 150}, {750, 600, 150}}, false},
		"no quota, exceeds the spare space": {-1, [][3]int64{{600, 600, 150}, {800, 600, 150}}, true},
	} {
		size := func(i int) engine.SpaceUsage {
			return engine.SpaceUsage{
				TotalBytes: c.sizes[i][0] << 20, UsedBytes: c.sizes[i][1] << 20, QuotaExemptUnusedBytes: c.sizes[i][2] << 20,
			}
		}
		limit := newSnapshotRetainedSpaceLimit(c.quota<<20, size(0))
		var err error
		for i := 1; i < len(c.sizes) && err == nil; i++ {
			err = limit.checkRetainedSpace(size(i))
		}
		if (status.Code(err) == codes.ResourceExhausted) != c.canceled {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
