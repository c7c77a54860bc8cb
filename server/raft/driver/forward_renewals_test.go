package driver

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

func renew(t *testing.T, d *Driver, id lease.ID) (ttlSeconds int64, err error) {
	ttls, err := d.RenewLeases(t.Context(), []lease.ID{id})
	if err != nil {
		return 0, err
	}
	return ttls[0], nil
}

// distantLeader is a transport on which a call takes a round trip to a real leader.
type distantLeader struct {
	noPeers
	leader *Driver
	// isOld makes the leader reject batches, like version 0.5.
	isOld                bool
	calls, callsInFlight atomic.Int64
}

func (l *distantLeader) Call(ctx context.Context, _ uint64, kind string, body []byte) ([]byte, error) {
	l.calls.Add(1)
	defer l.callsInFlight.Add(-1)
	if l.callsInFlight.Add(1) > maxSingleRenewalCalls+maxSharedRenewalCalls {
		return json.Marshal(peerCallResponse{Error: "too many concurrent calls"})
	}
	time.Sleep(20 * time.Millisecond)
	if l.isOld && (kind == peerCallSharedRenewals || kind == peerCallRenewals) {
		return json.Marshal(peerCallResponse{Error: "unknown request"})
	}
	return l.leader.ServeCall(ctx, kind, body)
}

// startFollower starts a follower, and a leader on which each lease from 1 to leaseCount has a TTL of 100 + its ID.
func startFollower(t *testing.T, leaseCount int64, isOld bool) (*Driver, *distantLeader) {
	transport := &distantLeader{leader: newDriver(t, memdisk.New(1), 1, 1), isOld: isOld}
	transport.leader.Start(&noPeers{}, nil)
	t.Cleanup(transport.leader.Close)
	for id := int64(1); id <= leaseCount; id++ {
		grant(t, transport.leader, id, 100+id)
	}
	d := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
	d.Start(transport, nil)
	t.Cleanup(d.Close)
	sendHeartbeats(t, d)
	return d, transport
}

func grant(t *testing.T, d *Driver, id, ttlSeconds int64) {
	body, _ := proto.Marshal(&pb.LeaseGrantRequest{ID: id, TTL: ttlSeconds})
	if err := d.proposeAndCheckResult(t.Context(), state.Command{Kind: state.KindLeaseGrant, Body: body}); err != nil {
		t.Fatal(err)
	}
}

// sendHeartbeats makes member 2 the leader of d until the test ends.
func sendHeartbeats(t *testing.T, d *Driver) {
	go func() {
		for d.sleep(t.Context(), d.cfg.TickInterval) == nil {
			d.ReceiveMessage(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: &d.cfg.ID, Term: new(uint64(9))})
		}
	}()
	time.Sleep(2 * d.cfg.TickInterval)
}

func TestConcurrentRenewalsNeedFewConnections(t *testing.T) {
	for _, isOld := range []bool{false, true} {
		withFakeTime(t, func(t *testing.T) {
			const clients = 300
			d, transport := startFollower(t, clients, isOld)
			var renewals sync.WaitGroup
			for id := lease.ID(1); id <= clients; id++ {
				renewals.Go(func() {
					if ttl, err := renew(t, d, id); err != nil || ttl != 100+int64(id) {
						t.Errorf("old leader %t: lease %d is renewed for %d s: %v", isOld, id, ttl, err)
					}
				})
			}
			renewals.Wait()
			if n := transport.calls.Load(); !isOld && n > maxSharedRenewalCalls+1 {
				t.Errorf("%d calls", n)
			}
		})
	}
}

// The response for an expired lease waits until the lease is revoked.
func TestForwardedRenewalOfMissingAndExpiredLeases(t *testing.T) {
	for _, isOld := range []bool{false, true} {
		withFakeTime(t, func(t *testing.T) {
			d, transport := startFollower(t, 2, isOld)
			const missing, expired = 8, 9
			grant(t, transport.leader, expired, 1)
			leases := transport.leader.Machine().Leases()
			// This takes the lease out of the leader's own polls for some seconds.
			for ids := []lease.ID(nil); len(ids) == 0; time.Sleep(time.Millisecond) {
				ids, _ = leases.PollExpired(transport.leader.leaseClockNow().Add(10*time.Millisecond), 1)
			}
			ttls, err := d.RenewLeases(t.Context(), []lease.ID{2, expired, missing, 1})
			if err != nil || !slices.Equal(ttls, []int64{102, 0, 0, 101}) || leases.Len() != 2 {
				t.Errorf("old leader %t: got %v, %v, and %d leases remain", isOld, ttls, err, leases.Len())
			}
		})
	}
}
