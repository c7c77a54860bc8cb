package node

import (
	"context"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/corruption"
	"metastore.io/metastore/server/store/state"
)

func (n *Node) corruptionCheck(k keyspace, silent corruption.Silent) *corruption.Check {
	return corruption.New(corruption.Options{
		Self: n.host.Status().ID, View: k, Peers: n.peers, Silent: silent, RequestTimeout: n.c.RequestTimeout(), Logger: n.logOf(k),
	})
}

// needsInitialCorruptCheck reports whether this member must compare its data with its peers before it serves
// requests.
func (n *Node) checksInitially() bool {
	index, _ := n.machine.Applied()
	return index > 0 && n.dir.Marker().Starts > 1 && n.c.Features.Enabled(config.InitialCorruptCheck)
}

// runInitialCorruptCheck compares this member's data with its peers before it joins Raft, if the feature gate
// is enabled and the member has data. It waits once per unresponsive peer, not once per keyspace.
func (n *Node) checkInitial(ctx context.Context, silent corruption.Silent) error {
	if !n.checksInitially() {
		return nil
	}
	urls := map[uint64][]string{}
	for _, m := range n.machine.Members() {
		urls[m.ID] = m.PeerURLs
	}
	n.peers.SetPeers(urls)
	for _, k := range n.keyspaces() {
		if err := n.corruptionCheck(k, silent).Initial(ctx); err != nil {
			return err
		}
	}
	return nil
}

// runInitialCorruptCheckForGroups runs the initial corruption check on the keyspaces of the additional
// groups, before clients are served. These groups are already running, because they cannot query peers until
// they are started.
func (n *Node) checkInitialGroups(ctx context.Context, silent corruption.Silent) error {
	if !n.checksInitially() {
		return nil
	}
	for _, k := range n.keyspaces() {
		if k.Keyspace().Group() == state.FirstGroup {
			continue
		}
		if err := n.corruptionCheck(k, silent).Initial(ctx); err != nil {
			return err
		}
	}
	return nil
}

// runCorruptionChecks periodically checks the keyspaces of the groups that this member leads.
func (n *Node) runCorruption(ctx context.Context) {
	var periodic, compacted <-chan time.Time
	if n.c.CorruptCheckTime > 0 {
		tick := time.NewTicker(n.c.CorruptCheckTime)
		defer tick.Stop()
		periodic = tick.C
	}
	if n.c.Features.Enabled(config.CompactHashCheck) {
		tick := time.NewTicker(n.c.CompactHashCheckTime)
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
				c = n.corruptionCheck(k, nil)
			}
			checked[k.Keyspace().ID()] = c
			if err := check(c, ctx); err != nil && ctx.Err() == nil {
				n.logOf(k).Warn("corruption check failed; will retry", "error", err)
			}
		}
		checks = checked
	}
}
