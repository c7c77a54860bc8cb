package slowleader

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"metastore.io/metastore/server/raft/peer"
)

const far = 150 * time.Millisecond

// network connects monitors with injected delays. Member 1 is the first leader.
type network struct {
	voters   []uint64
	monitors map[uint64]*Monitor
	// isSlow selects the pings that take far.
	isSlow          func(from, to, leader uint64) bool
	leader, changes atomic.Uint64
	avoiding        atomic.Bool
	// laggingUntil is when a follower has caught up.
	laggingUntil atomic.Int64
}

type view struct {
	*network
	id uint64
}

func (v view) Voters() []uint64           { return v.voters }
func (v view) LeadsAnyGroup() bool        { return v.leader.Load() == v.id }
func (v view) AvoidLeadership(avoid bool) { v.avoiding.Store(avoid) }

func (v view) HasFollowerLaggedSince(t time.Time) bool { return t.UnixNano() < v.laggingUntil.Load() }

func (v view) Ping(ctx context.Context, to uint64) error {
	if v.monitors[to] == nil {
		return errors.New("down")
	}
	if v.isSlow(v.id, to, v.leader.Load()) {
		sleep(ctx, far)
	}
	sleep(ctx, time.Millisecond)
	return nil
}

func (v view) CallLatency(ctx context.Context, to uint64) (peer.LatencyReport, error) {
	if err := v.Ping(ctx, to); err != nil {
		return peer.LatencyReport{}, err
	}
	return v.monitors[to].Measure(ctx), nil
}

func (v view) HandOver(_ context.Context, candidates []uint64) error {
	v.leader.Store(candidates[0])
	v.changes.Add(1)
	return nil
}

func touches(ids ...uint64) func(from, to, _ uint64) bool {
	return func(from, to, _ uint64) bool { return slices.Contains(ids, from) || slices.Contains(ids, to) }
}

func TestOnlyASingleSlowLeaderHandsOver(t *testing.T) {
	touchesLeader := func(from, to, leader uint64) bool { return from == leader || to == leader }
	var pingCounts [4][4]atomic.Int64
	inBursts := func(from, to, leader uint64) bool {
		return touchesLeader(from, to, leader) && pingCounts[from][to].Add(1)%4 != 0
	}
	for name, c := range map[string]struct {
		voters, down uint64
		isSlow       func(from, to, leader uint64) bool
		saturated    bool
		changes      uint64
	}{
		"healthy":                     {voters: 3, isSlow: touches()},
		"slow leader":                 {voters: 3, isSlow: touches(1), changes: 1},
		"slow follower":               {voters: 3, isSlow: touches(2)},
		"two of three slow":           {voters: 3, isSlow: touches(1, 2)},
		"all slow":                    {voters: 3, isSlow: touches(1, 2, 3)},
		"needed for the quorum":       {voters: 3, down: 3, isSlow: touches(1)},
		"one of five down":            {voters: 5, down: 2, isSlow: touches(1), changes: 1},
		"saturated":                   {voters: 3, isSlow: touchesLeader, saturated: true},
		"busy uplink":                 {voters: 3, isSlow: inBursts},
		"slowness follows the leader": {voters: 3, isSlow: touchesLeader, changes: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := startNetwork(t, c.voters, c.down, c.isSlow, c.saturated)
				for _, wait := range []time.Duration{10 * time.Second, coolDown - 20*time.Second} {
					if time.Sleep(wait); n.changes.Load() != c.changes {
						t.Fatalf("%d leader changes, want %d", n.changes.Load(), c.changes)
					}
				}
			})
		})
	}
}

// The uplink is full until the follower has caught up, which may be in the middle of a survey.
func TestLeaderStaysWhileAFollowerCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for lag := time.Duration(0); lag < 10*time.Second; lag += 250 * time.Millisecond {
			end := time.Now().Add(lag)
			n := startNetwork(t, 3, 0, func(from, to, _ uint64) bool { return touches(1)(from, to, 0) && time.Now().Before(end) }, false)
			n.laggingUntil.Store(end.UnixNano())
			if time.Sleep(lag + 2*surveyTimeout); n.changes.Load() != 0 {
				t.Errorf("a catch-up of %v has changed the leader", lag)
			}
		}
	})
}

func TestStarvedMemberIsNotTakenForABusyOne(t *testing.T) {
	trips := []time.Duration{time.Millisecond, far, far}
	for delay, want := range map[time.Duration]bool{time.Millisecond: true, far: false} {
		own := map[uint64]samples{2: {trips, []time.Duration{0, delay, delay}}}
		if got := (verdict{roundTrip: far}).isDueToQueues(own, 3); got != want {
			t.Errorf("waking up %v late: got %t", delay, got)
		}
	}
}

func TestMemberAvoidsLeadershipWhileItIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		recovery := time.Now().Add(3 * coolDown)
		n := startNetwork(t, 3, 0, func(from, to, _ uint64) bool { return touches(1)(from, to, 0) && time.Now().Before(recovery) }, false)
		if time.Sleep(time.Until(recovery)); !n.avoiding.Load() {
			t.Error("the slow member accepts leadership")
		}
		if time.Sleep(coolDown + time.Minute); n.avoiding.Load() {
			t.Error("the member still avoids leadership after its recovery")
		}
	})
}

func startNetwork(t *testing.T, voters, down uint64, isSlow func(from, to, leader uint64) bool, saturated bool) *network {
	n := &network{monitors: map[uint64]*Monitor{}, isSlow: isSlow}
	n.leader.Store(1)
	for id := uint64(1); id <= voters; id++ {
		n.voters = append(n.voters, id)
		n.monitors[id] = &Monitor{
			ID: id, Cluster: view{n, id}, Logger: slog.New(slog.DiscardHandler),
			WatchSaturation: func() func() bool { return func() bool { return saturated } },
		}
	}
	delete(n.monitors, down)
	for _, m := range n.monitors {
		go m.Run(t.Context())
	}
	return n
}
