package driver

import (
	"context"
	"errors"
	"slices"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// maxLeaseCheckpointsPerTick limits how many leases a group checkpoints per tick.
const maxLeaseCheckpointsPerTick = 1000

// leaseCheckpointProposal is a keyspace's checkpoint command that may still take effect.
type leaseCheckpointProposal struct {
	registry *lease.Registry
	term     uint64
	// waiter is nil once the proposal was applied or has failed.
	waiter *raftgroup.ProposalWaiter
}

// checkpointLeases proposes the lease checkpoints that are due. It is called on every tick. Package lease
// explains why a checkpoint cannot undo a renewal.
func (d *Driver) checkpointLeases() {
	if d.cfg.LeaseCheckpointInterval == 0 {
		return
	}
	l := &d.leaderState
	m := d.stateMachine.Load()
	_, appliedTerm := m.AppliedIndexAndTerm()
	l.checkpointProposals = slices.DeleteFunc(l.checkpointProposals, func(p *leaseCheckpointProposal) bool {
		return d.isLeaseCheckpointSettled(p, appliedTerm) && p.registry.FinishCheckpoints()
	})
	if appliedTerm != l.leaderTerm || m.FeatureLevel() < state.FeatureLevelLeaseCheckpoints {
		return
	}
	now := d.leaseClockNow()
	budget := maxLeaseCheckpointsPerTick
	for _, r := range l.leaseRegistries {
		due := r.PollCheckpoints(now, d.cfg.LeaseCheckpointInterval, budget)
		if len(due) == 0 {
			continue
		}
		c := state.NewLeaseCheckpointCommand(l.leaderTerm, due)
		c.Keyspace = r.keyspaceID
		w, err := d.raftGroup.Proposals.Add(c)
		if err != nil {
			d.cfg.Logger.Warn("failed to propose lease checkpoints; will retry after the checkpoint interval",
				"leases", len(due), "error", err)
		}
		l.checkpointProposals = append(l.checkpointProposals, &leaseCheckpointProposal{r.Registry, l.leaderTerm, w})
		if budget -= len(due); budget <= 0 {
			return
		}
	}
}

// isLeaseCheckpointSettled reports whether a proposal was applied or can no longer take effect. There is no
// timeout, because a proposal that timed out could still commit.
func (d *Driver) isLeaseCheckpointSettled(p *leaseCheckpointProposal, appliedTerm uint64) bool {
	if p.waiter == nil {
		return true
	}
	select {
	case <-p.waiter.Done():
	default:
		if appliedTerm <= p.term {
			return false
		}
		d.raftGroup.Proposals.Abandon(p.waiter)
	}
	p.waiter = nil
	return true
}

// clearLeaseCheckpoints commits the removal of leases' checkpoints. It does so even if this member writes no
// checkpoints, because an earlier leader or a restore may have. A checkpoint implies the feature level.
func (d *Driver) clearLeaseCheckpoints(ctx context.Context, keyspace state.KeyspaceID, ids []lease.ID) error {
	cleared := make([]lease.Checkpoint, len(ids))
	for i, id := range ids {
		cleared[i].ID = id
	}
	c := state.NewLeaseCheckpointCommand(0, cleared)
	c.Keyspace = keyspace
	err := d.proposeAndCheckResult(ctx, c)
	if errors.Is(err, state.ErrKeyspaceMoving) {
		return state.ErrKeyspaceNotFound // as in runningLeases, so that the renewal follows the keyspace
	}
	return err
}
