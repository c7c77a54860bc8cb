package node

import (
	"errors"
	"fmt"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/engine"
)

// rpcBackend exposes the first Raft group's driver to the RPC server.
type backend struct {
	*driver.Driver
	groups *driver.Groups
}

// Defragment defragments the engines of all groups, because clients address a member and not a group.
func (b backend) Defragment() error {
	var errs []error
	for _, h := range b.groups.All() {
		if err := h.Defragment(); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// defragmentSingleGroup runs the startup defragmentation of a member with one group, before the member joins
// Raft.
func (n *Node) defragmentSingleGroup() error {
	if len(n.machine.Groups()) > 0 {
		return nil // defragmentAllGroups runs later
	}
	return n.defragment(n.machine.Size(), n.machine.Defragment)
}

// defragmentAllGroups runs the startup defragmentation of a member with several groups. By the time all
// groups are open, the first one is already running.
func (n *Node) defragmentAllGroups() error {
	if len(n.additionalGroups()) == 0 {
		return nil
	}
	all := []func() error{}
	for _, h := range n.groups.All() {
		all = append(all, h.Defragment)
	}
	return n.defragment(n.host.Machine().Size(), all...)
}

// defragment runs the given defragmentations if the unused space of all groups reaches the configured
// threshold.
func (n *Node) defragment(size engine.Size, all ...func() error) error {
	if n.cfg.DefragMegabytes == 0 {
		return nil
	}
	threshold := uint64(n.cfg.DefragMegabytes) << 20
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
