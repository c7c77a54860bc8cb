package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/raft/raftgroup"
)

// Corruption is latent if only the scrub, a RocksDB compaction, a hash or a copy of the data has found it. The member
// still applies entries and serves correct results, so it exits for its replacement only while the healthy voters form a
// quorum without it.
//
// A member stops reporting itself as healthy before it asks the others, so two corrupt members never rely on each
// other. Older versions do not count as healthy, because they may exit for corruption without asking.

const (
	// stableQuorumChecks is how many consecutive checks, one per election timeout, must find a quorum without this
	// member. One is not enough, because all members are briefly up between two steps of a rolling restart.
	stableQuorumChecks = 30
	// voterHealthTimeout limits one check, and thus delays the start of a member that the others need.
	voterHealthTimeout = 3 * time.Second
)

// errNotNeededForQuorum marks an exit for latent corruption, which the next start decides again.
var errNotNeededForQuorum = errors.New("the other members have a quorum without this member: replace it")

// onLatentCorruption records a finding and raises the alert. It may be called repeatedly and concurrently.
func (n *Node) onLatentCorruption(cause error) {
	if err := n.dataDir.RecordLatentCorruption(cause, time.Now()); err != nil {
		n.cfg.Logger.Error("a restart may clear the alert although this member's data is corrupt", "error", err)
	}
	n.reportLatentCorruption(cause)
}

func (n *Node) reportLatentCorruption(cause error) {
	n.metrics.ScrubObserver.ScrubFailed()
	if n.latentCorruption.CompareAndSwap(nil, &cause) {
		n.cfg.Logger.Error("this member has a corrupt file; it serves until the other members have a quorum "+
			"without it, or until it needs the corrupt block; avoid restarting it", "error", cause)
	}
}

// checkLatentCorruptionAtStartup keeps a member with a recorded finding down, unless the others need it. It runs
// before the member joins Raft, so the refusal takes nothing from the cluster.
func (n *Node) checkLatentCorruptionAtStartup(ctx context.Context) error {
	recorded := n.dataDir.RequireNoLatentCorruption()
	if !exit.IsDataCorrupt(recorded) {
		return recorded
	}
	n.connectToStoredMembers()
	if n.othersHaveQuorum(ctx) {
		return latentCorruptionExit(recorded)
	}
	n.reportLatentCorruption(recorded)
	return nil
}

// runLatentCorruptionExit stops a member with latent corruption once the others no longer need it.
func (n *Node) runLatentCorruptionExit(ctx context.Context) {
	interval := time.Duration(n.cfg.ElectionTimeoutMillis) * time.Millisecond
	for passed := 0; n.waitForTick(ctx, interval); {
		cause := n.latentCorruption.Load()
		if cause == nil || !n.othersHaveQuorum(ctx) {
			passed = 0
			continue
		}
		if passed++; passed == stableQuorumChecks {
			n.transferLeadership(ctx)
			n.firstGroupDriver.Fail(latentCorruptionExit(*cause))
			return
		}
	}
}

func latentCorruptionExit(cause error) error {
	return exit.Errorf(exit.DataCorrupt, "%w; %w", cause, errNotNeededForQuorum)
}

// othersHaveQuorum reports whether a majority of the voters, not counting this member, confirm that they are healthy.
func (n *Node) othersHaveQuorum(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, voterHealthTimeout)
	defer cancel()
	members := n.firstGroupDriver.Machine().Members()
	healthy := make(chan peer.VoterHealth, len(members))
	var calls sync.WaitGroup
	for _, m := range members {
		if m.ID == n.firstGroupDriver.Status().ID {
			continue
		}
		calls.Go(func() {
			h, err := n.peerTransport.CallVoterHealth(ctx, m.ID)
			if err != nil {
				n.cfg.Logger.Debug("a peer is not a healthy voter", "peer", fmt.Sprintf("%x", m.ID), "error", err)
				return
			}
			healthy <- h
		})
	}
	calls.Wait()
	close(healthy)
	var healthyCount, voterCount int
	for h := range healthy {
		healthyCount++
		voterCount = max(voterCount, h.VoterCount)
	}
	return healthyCount > voterCount/2
}

// serveVoterHealth confirms that this member is an up-to-date voter of every Raft group, and knows of no corruption.
func (n *Node) serveVoterHealth(ctx context.Context) (h peer.VoterHealth, err error) {
	id := n.firstGroupDriver.Status().ID
	drivers := n.raftGroups.Drivers()
	for _, d := range drivers {
		if err := d.ReadBarrier(ctx); err != nil {
			return h, fmt.Errorf("catch up in group %d: %w", d.Machine().Group(), err)
		}
		if err := raftgroup.AwaitWAL(ctx, d); err != nil {
			return h, err
		}
		voters := d.Machine().ConfState().Voters
		if !slices.Contains(voters, id) {
			return h, fmt.Errorf("the member is not a voter of group %d", d.Machine().Group())
		}
		h.VoterCount = max(h.VoterCount, len(voters))
	}
	switch m := n.firstGroupDriver.Machine(); {
	case len(drivers) <= len(m.AdditionalGroups()):
		return h, errors.New("the member has not opened all Raft groups")
	case slices.Contains(m.LeavingMemberIDs(), id):
		return h, errors.New("the member is being removed")
	case n.latentCorruption.Load() != nil:
		return h, errors.New("the member has a corrupt file")
	}
	return h, nil
}
