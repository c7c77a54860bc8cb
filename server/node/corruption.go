package node

import (
	"context"
	"errors"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/corruption"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

func (n *Node) newCorruptionCheck(k keyspaceView, unresponsivePeers corruption.UnresponsivePeers) *corruption.Checker {
	return corruption.New(corruption.Options{
		LocalMemberID: n.firstGroupDriver.Status().ID, View: k, Peers: n.peerTransport,
		UnresponsivePeers: unresponsivePeers, RequestTimeout: n.cfg.RequestTimeout(), Logger: n.keyspaceLogger(k),
	})
}

// needsInitialCorruptCheck reports whether this member must compare its data with its peers before it serves
// requests.
func (n *Node) needsInitialCorruptCheck() bool {
	index, _ := n.initialStateMachine.AppliedIndexAndTerm()
	return index > 0 && n.dataDir.Metadata().StartCount > 1 && n.cfg.FeatureGates.Enabled(config.InitialCorruptCheck)
}

// runInitialCorruptCheck compares this member's data with its peers' before the member joins Raft, if the
// feature gate is enabled and the member has data. Peers that do not respond are recorded in
// unresponsivePeers, so that later checks need not wait for them again.
func (n *Node) runInitialCorruptCheck(ctx context.Context, unresponsivePeers corruption.UnresponsivePeers) error {
	if !n.needsInitialCorruptCheck() {
		return nil
	}
	n.connectToStoredMembers()
	for _, k := range n.readyKeyspaces() {
		if err := n.checkKeyspaceAtStartup(ctx, k, unresponsivePeers); err != nil {
			return err
		}
	}
	return nil
}

// checkKeyspaceAtStartup runs the initial corruption check on one keyspace. A corrupt block that keeps this member from
// computing its hash is latent corruption.
func (n *Node) checkKeyspaceAtStartup(ctx context.Context, k keyspaceView, unresponsivePeers corruption.UnresponsivePeers) error {
	err := n.newCorruptionCheck(k, unresponsivePeers).RunInitialCheck(ctx)
	if !errors.Is(err, engine.ErrCorrupt) {
		return err
	}
	if n.othersHaveQuorum(ctx) {
		return latentCorruptionExit(err)
	}
	return nil
}

// connectToStoredMembers lets this member call its peers before the first group's driver has started.
func (n *Node) connectToStoredMembers() {
	urls := map[uint64][]string{}
	for _, m := range n.initialStateMachine.Members() {
		urls[m.ID] = m.PeerURLs
	}
	n.peerTransport.SetPeers(urls)
}

// runInitialCorruptCheckOnOtherGroups runs the initial corruption check on the keyspaces of all Raft groups
// except the first, before clients are served. Unlike the first group, these groups are checked while they
// are already running, because they cannot query peers until they are started.
func (n *Node) runInitialCorruptCheckOnOtherGroups(ctx context.Context, unresponsivePeers corruption.UnresponsivePeers) error {
	if !n.needsInitialCorruptCheck() {
		return nil
	}
	for _, k := range n.readyKeyspaces() {
		if k.Keyspace().Group() == state.FirstGroup {
			continue
		}
		if err := n.checkKeyspaceAtStartup(ctx, k, unresponsivePeers); err != nil {
			return err
		}
	}
	return nil
}

// runCorruptionChecks periodically compares hashes across members for the keyspaces of the Raft groups that
// this member leads.
func (n *Node) runCorruptionChecks(ctx context.Context) {
	var periodic, compacted <-chan time.Time
	if n.cfg.CorruptCheckInterval > 0 {
		tick := time.NewTicker(n.cfg.CorruptCheckInterval)
		defer tick.Stop()
		periodic = tick.C
	}
	if n.cfg.FeatureGates.Enabled(config.CompactHashCheck) {
		tick := time.NewTicker(n.cfg.CompactHashCheckInterval)
		defer tick.Stop()
		compacted = tick.C
	}
	checks := map[state.KeyspaceID]*corruption.Checker{}
	for {
		check := (*corruption.Checker).RunPeriodicCheck
		select {
		case <-ctx.Done():
			return
		case <-n.firstGroupDriver.Done():
			return
		case <-periodic:
		case <-compacted:
			check = (*corruption.Checker).RunCompactHashCheck
		}
		checked := map[state.KeyspaceID]*corruption.Checker{}
		for _, k := range n.readyKeyspaces() {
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
