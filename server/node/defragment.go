package node

import (
	"errors"
	"fmt"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/engine"
)

// rpcBackend exposes the first Raft group's driver to the RPC server.
type rpcBackend struct {
	*driver.Driver
	raftGroups *driver.Groups
}

// Defragment defragments the engines of all groups, because clients address a member and not a group.
func (b rpcBackend) Defragment() error {
	var errs []error
	for _, h := range b.raftGroups.Drivers() {
		if err := h.Defragment(); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// defragmentSingleGroup runs the startup defragmentation of a member with one group, before the member joins
// Raft.
func (n *Node) defragmentSingleGroup() error {
	if len(n.initialStateMachine.AdditionalGroups()) > 0 {
		return nil // defragmentAllGroups runs later
	}
	return n.defragmentIfAboveThreshold(n.initialStateMachine.Size(), n.initialStateMachine.Defragment)
}

// defragmentAllGroups runs the startup defragmentation of a member with several groups. By the time all
// groups are open, the first one is already running.
func (n *Node) defragmentAllGroups() error {
	if len(n.additionalGroupDrivers()) == 0 {
		return nil
	}
	all := []func() error{}
	for _, h := range n.raftGroups.Drivers() {
		all = append(all, h.Defragment)
	}
	return n.defragmentIfAboveThreshold(n.firstGroupDriver.Machine().Size(), all...)
}

// defragmentIfAboveThreshold runs the given defragmentations if the unused space of all groups reaches the configured
// threshold.
func (n *Node) defragmentIfAboveThreshold(size engine.SpaceUsage, all ...func() error) error {
	if n.cfg.StartupDefragThresholdMB == 0 {
		return nil
	}
	threshold := uint64(n.cfg.StartupDefragThresholdMB) << 20
	free := uint64(max(size.TotalBytes-size.UsedBytes, 0))
	attrs := []any{
		"current-db-size-bytes", size.TotalBytes, "current-db-size", humanize.IBytes(uint64(size.TotalBytes)),
		"current-db-size-in-use-bytes", size.UsedBytes, "current-db-size-in-use", humanize.IBytes(uint64(size.UsedBytes)),
		"bootstrap-defrag-threshold-bytes", threshold, "bootstrap-defrag-threshold", humanize.IBytes(threshold),
	}
	if free < threshold {
		n.cfg.Logger.Info("Skipping defragmentation", attrs...)
		return nil
	}
	n.cfg.Logger.Info("defragmenting", attrs...)
	for _, defragment := range all {
		switch err := defragment(); {
		case errors.Is(err, engine.ErrNoSpace):
			n.cfg.Logger.Warn("skipped defragmentation: not enough free disk space", "error", err)
		case errors.Is(err, engine.ErrClosed): // a snapshot just replaced the engine, or the member is stopping
		case err != nil:
			return fmt.Errorf("defragment: %w", err)
		}
	}
	return nil
}
