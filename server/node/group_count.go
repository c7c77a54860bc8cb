package node

import (
	"context"
	"errors"
	"time"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

const (
	// groupCountCheckInterval is how often the leader checks whether the cluster has fewer Raft groups than
	// configured.
	groupCountCheckInterval = time.Second
	// addGroupsTimeout is the timeout for one attempt to add the missing Raft groups.
	addGroupsTimeout = 10 * time.Second
)

// reconcileGroupCount adds Raft groups until the cluster has the configured number, while this member leads
// the first group. It logs a failure only when the error differs from the previous one.
func (n *Node) reconcileGroupCount(ctx context.Context) {
	for lastError := ""; n.waitForTick(ctx, groupCountCheckInterval); {
		if n.firstGroupDriver.Status().IsLeader() && n.missingGroupCount() > 0 {
			err := n.addMissingGroups(ctx)
			if err != nil && ctx.Err() == nil && err.Error() != lastError {
				lastError = err.Error()
				n.cfg.Logger.Warn("failed to add the missing Raft groups; will retry", "missing",
					n.missingGroupCount(), "raft-groups", n.cfg.MinRaftGroups, "reason", lastError)
			}
		}
	}
}

func (n *Node) missingGroupCount() int {
	return n.cfg.MinRaftGroups - 1 - len(n.firstGroupDriver.Machine().AdditionalGroups())
}

func (n *Node) addMissingGroups(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, addGroupsTimeout)
	defer cancel()
	if n.firstGroupDriver.FeatureLevel() < state.FeatureLevelRaftGroups {
		if _, err := n.firstGroupDriver.FinishUpgrade(ctx); err != nil {
			return err
		}
	} else if err := n.firstGroupDriver.ReadBarrier(ctx); err != nil {
		return err
	}
	for n.missingGroupCount() > 0 {
		// Choose the new group's ID here and put it in the proposal. This makes the proposal idempotent if a
		// new leader repeats it.
		id := state.FirstGroup + 1
		if all := n.firstGroupDriver.Machine().AdditionalGroups(); len(all) > 0 {
			id = all[len(all)-1].ID + 1
		}
		r, _, err := n.firstGroupDriver.Propose(ctx, state.NewAddGroupCommand(id))
		switch err = errors.Join(err, r.Err); {
		case errors.Is(err, auth.ErrUserEmpty):
			return errors.New("authentication is enabled, so only root may add a group: use metastore group add")
		case err != nil:
			return err
		}
		n.cfg.Logger.Info("added a Raft group", "group", id)
	}
	return nil
}
