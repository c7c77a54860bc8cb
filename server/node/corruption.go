package node

import (
	"context"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/corruption"
	"metastore.io/metastore/server/store/state"
)

func (n *Node) newCorruptionCheck(k keyspace, unresponsive corruption.UnresponsivePeers) *corruption.Check {
	return corruption.New(corruption.Options{
		Self: n.host.Status().ID, View: k, Peers: n.peers, Unresponsive: unresponsive, RequestTimeout: n.cfg.RequestTimeout(), Logger: n.keyspaceLogger(k),
	})
}

// needsInitialCorruptCheck reports whether this member must compare its data with its peers before it serves
// requests.
func (n *Node) needsInitialCorruptCheck() bool {
	index, _ := n.machine.Applied()
	return index > 0 && n.dir.Marker().Starts > 1 && n.cfg.Features.Enabled(config.InitialCorruptCheck)
}

// runInitialCorruptCheck compares this member's data with its peers before it joins Raft, if the feature gate
// is enabled and the member has data. It waits once per unresponsive peer, not once per keyspace.
func (n *Node) runInitialCorruptCheck(ctx context.Context, unresponsive corruption.UnresponsivePeers) error {
	if !n.needsInitialCorruptCheck() {
		return nil
	}
	urls := map[uint64][]string{}
	for _, m := range n.machine.Members() {
		urls[m.ID] = m.PeerURLs
	}
	n.peers.SetPeers(urls)
	for _, k := range n.keyspaces() {
		if err := n.newCorruptionCheck(k, unresponsive).Initial(ctx); err != nil {
			return err
		}
	}
	return nil
}

// runInitialCorruptCheckForGroups runs the initial corruption check on the keyspaces of the additional
// groups, before clients are served. These groups are already running, because they cannot query peers until
// they are started.
func (n *Node) runInitialCorruptCheckForGroups(ctx context.Context, unresponsive corruption.UnresponsivePeers) error {
	if !n.needsInitialCorruptCheck() {
		return nil
	}
	for _, k := range n.keyspaces() {
		if k.Keyspace().Group() == state.FirstGroup {
			continue
		}
		if err := n.newCorruptionCheck(k, unresponsive).Initial(ctx); err != nil {
			return err
		}
	}
	return nil
}

// runCorruptionChecks periodically checks the keyspaces of the groups that this member leads.
func (n *Node) runCorruptionChecks(ctx context.Context) {
	var periodic, compacted <-chan time.Time
	if n.cfg.CorruptCheckTime > 0 {
		tick := time.NewTicker(n.cfg.CorruptCheckTime)
		defer tick.Stop()
		periodic = tick.C
	}
	if n.cfg.Features.Enabled(config.CompactHashCheck) {
		tick := time.NewTicker(n.cfg.CompactHashCheckTime)
		defer tick.Stop()
		compacted = tick.C
	}
	checks := map[state.KeyspaceID]*corruption.Check{}
	for {
		check := (*corruption.Check).Periodic
		select {
		case <-ctx.Done():
			return
		case <-n.host.Done():
			return
		case <-periodic:
		case <-compacted:
			check = (*corruption.Check).Compacted
		}
		checked := map[state.KeyspaceID]*corruption.Check{}
		for _, k := range n.keyspaces() {
			if !k.Status().IsLeader() {
				continue
			}
			c := checks[k.Keyspace().ID()]
			if c == nil {
				c = n.newCorruptionCheck(k, nil)
			}
			checked[k.Keyspace().ID()] = c
			if err := check(c, ctx); err != nil && ctx.Err() == nil {
				n.keyspaceLogger(k).Warn("corruption check failed; will retry", "error", err)
			}
		}
		checks = checked
	}
}
