package driver

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// The leader writes checkpoints only if they are enabled and the cluster has their feature level.
func TestLeaseCheckpointsNeedGateAndLevel(t *testing.T) {
	for _, c := range []struct {
		interval time.Duration
		level    state.FeatureLevel
		want     bool
	}{
		{time.Millisecond, state.FeatureLevelLeaseCheckpoints, true},
		{time.Millisecond, state.FeatureLevelLeaseCheckpoints - 1, false},
		{0, state.FeatureLevelLeaseCheckpoints, false},
	} {
		d, clock := newDriver(t, memdisk.New(1), 1, 1), &advanceableClock{}
		d.cfg.Runtime, d.cfg.LeaseCheckpointInterval = clock, c.interval
		d.Start(&noPeers{}, nil)
		t.Cleanup(d.Close)
		propose := func(c state.Command) {
			t.Helper()
			if err := d.proposeAndCheckResult(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		grant, err := proto.Marshal(&pb.LeaseGrantRequest{ID: 7, TTL: 3600})
		if err != nil {
			t.Fatal(err)
		}
		propose(state.NewRaiseFeatureLevelCommand(c.level, []uint64{1}))
		propose(state.Command{Kind: state.KindLeaseGrant, Body: grant})
		hasCheckpoint := func() bool {
			l, _ := d.Machine().Leases().Lookup(7)
			return l.RemainingTTLSeconds > 0
		}
		for left := time.Hour; !hasCheckpoint() && (c.want || left > time.Hour-3*time.Second); {
			clock.ahead.Add(int64(50 * time.Millisecond))
			time.Sleep(d.cfg.TickInterval)
			if left, err = d.LeaseRemaining(t.Context(), 7); err != nil {
				t.Fatal(err)
			}
		}
		if hasCheckpoint() != c.want {
			t.Errorf("%+v: the lease has a checkpoint: %v", c, !c.want)
		}
		if ttl, err := renew(t, d, 7); err != nil || ttl != 3600 {
			t.Errorf("%+v: renewed for %d s: %v", c, ttl, err)
		}
	}
}
