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

// Defragment defragments the storage engines of all Raft groups, because a client's Defragment request
// applies to the whole member.
func (b rpcBackend) Defragment() error {
	var errs []error
	for _, h := range b.raftGroups.Drivers() {
		if err := h.Defragment(); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// defragmentSingleGroupAtStartup runs the optional defragmentation at startup, before the member joins Raft. It does
// nothing if the member has several Raft groups.
func (n *Node) defragmentSingleGroupAtStartup() error {
	if len(n.initialStateMachine.AdditionalGroups()) > 0 {
		return nil // A member with several Raft groups is defragmented later, by defragmentAllGroupsAtStartup.
	}
	return n.defragmentIfAboveThreshold(n.initialStateMachine.Size(), n.initialStateMachine.Defragment)
}

// defragmentAllGroupsAtStartup runs the optional defragmentation at startup for a member with several Raft groups. It
// needs all groups to be open, so it runs after Raft has started.
func (n *Node) defragmentAllGroupsAtStartup() error {
	if len(n.additionalGroupDrivers()) == 0 {
		return nil
	}
	all := []func() error{}
	for _, h := range n.raftGroups.Drivers() {
		all = append(all, h.Defragment)
	}
	return n.defragmentIfAboveThreshold(n.firstGroupDriver.Machine().Size(), all...)
}

// defragmentIfAboveThreshold calls the given defragmentation functions if the storage has at least
// StartupDefragThresholdMB of unused space.
func (n *Node) defragmentIfAboveThreshold(size engine.SpaceUsage, defragFuncs ...func() error) error {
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
	for _, defragment := range defragFuncs {
		switch err := defragment(); {
		case errors.Is(err, engine.ErrNoSpace):
			n.cfg.Logger.Warn("skipped defragmentation: not enough free disk space", "error", err)
		case errors.Is(err, engine.ErrClosed):
			// A Raft snapshot has just replaced the engine, or the member is stopping.
		case err != nil:
			return fmt.Errorf("defragment: %w", err)
		}
	}
	return nil
}
