package node

import (
	"context"
	"errors"
	"log/slog"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

const (
	// maxCompactionCheckInterval is the longest time that auto compaction waits before it checks again
	// whether any keyspace is due for compaction.
	maxCompactionCheckInterval = time.Minute
	// maxAutoCompactionInterval is the maximum time between two automatic compactions of a keyspace, as in etcd.
	// Compactions are spaced out because each one scans all rows of the keyspace.
	maxAutoCompactionInterval = time.Hour
)

// runAutoCompaction periodically compacts the keyspaces of all Raft groups that this member leads. For the
// keyspaces of other groups it only samples the current revision, so that it knows what to compact if it
// becomes their leader.
func (n *Node) runAutoCompaction(ctx context.Context) {
	memberPolicy, err := n.cfg.ParseCompactionPolicy()
	if err != nil { // This cannot happen, because Start has validated the configuration.
		return
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	history := map[state.KeyspaceID]*revisionHistory{}
	for {
		changed := n.raftGroups.KeyspacesChanged()
		seen := map[state.KeyspaceID]*revisionHistory{}
		now := time.Now()
		wait := maxCompactionCheckInterval
		for _, k := range n.readyKeyspaces() {
			switch k.Keyspace().Availability() {
			case state.Absent, state.Reloading, state.Forwarding, state.Fenced:
				continue // a replica follows the compactions of its source, and a fenced keyspace rejects them
			case state.Paused, state.Writable:
			}
			c := n.compactionPolicy(k.Info(), memberPolicy)
			if c.IsDisabled() {
				continue
			}
			id := k.Keyspace().ID()
			r := history[id]
			if r == nil {
				r = &revisionHistory{nextCheckAt: now.Add(c.RevisionSampleInterval())}
			}
			// Check a keyspace slightly early if its check is almost due. This batches the checks, so that
			// the loop wakes up less often with thousands of keyspaces.
			if seen[id] = r; now.Add(c.RevisionSampleInterval() / 10).After(r.nextCheckAt) {
				n.compactIfDue(ctx, k, c, r)
				r.nextCheckAt = now.Add(c.RevisionSampleInterval())
			}
			wait = min(wait, r.nextCheckAt.Sub(now))
		}
		history = seen // Keep only the histories of the keyspaces seen in this pass, which drops those of deleted keyspaces.
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return
		case <-n.firstGroupDriver.Done():
			return
		case <-changed:
		case <-timer.C:
		}
	}
}

// compactionPolicy returns the auto compaction policy of a keyspace. The member's own policy applies to the
// default keyspace, and to all keyspaces while the cluster's feature level is too old for per-keyspace
// retention settings.
func (n *Node) compactionPolicy(k *state.KeyspaceInfo, memberPolicy config.CompactionPolicy) config.CompactionPolicy {
	if k.ID == state.DefaultKeyspace || n.firstGroupDriver.Machine().FeatureLevel() < state.FeatureLevelHostedControlPlanes {
		return memberPolicy
	}
	return memberPolicy.ForKeyspace(k.Settings.HistoryRetentionSeconds)
}

// isAutoCompacted reports whether a keyspace is compacted automatically while it is writable.
func (n *Node) isAutoCompacted(k *state.KeyspaceInfo) bool {
	memberPolicy, err := n.cfg.ParseCompactionPolicy()
	return err == nil && !n.compactionPolicy(k, memberPolicy).IsDisabled()
}

// compactIfDue compacts a keyspace up to the revision that its retention policy allows.
func (n *Node) compactIfDue(ctx context.Context, k keyspaceView, c config.CompactionPolicy, r *revisionHistory) {
	now := time.Now()
	rev := k.Keyspace().KV().Rev()
	target := rev - c.RetainedRevisions
	if c.RetainedRevisions == 0 {
		target = r.sampleAndFindCompactionRev(now, rev, c.RetentionPeriod)
	}
	if target > 0 && now.Sub(r.lastCompactionAt) >= min(c.RetentionPeriod, maxAutoCompactionInterval) && k.Status().IsLeader() {
		if n.proposeCompaction(ctx, k, target) {
			r.lastCompactionAt = now
		}
	}
}

// proposeCompaction proposes a compaction of the keyspace at rev and reports whether the keyspace was compacted.
func (n *Node) proposeCompaction(ctx context.Context, k keyspaceView, rev int64) bool {
	if rev <= k.Keyspace().KV().CompactRev() {
		return false
	}
	body, err := proto.Marshal(&pb.CompactionRequest{Revision: rev})
	if err != nil {
		n.cfg.Logger.Error("auto compaction failed", "error", err)
		return false
	}
	r, _, err := k.Propose(ctx, state.Command{Kind: state.KindCompact, Body: body})
	if err = errors.Join(err, r.Err); err != nil && !errors.Is(err, mvcc.ErrCompacted) {
		n.cfg.Logger.Warn("auto compaction failed; will retry", "keyspace", k.Keyspace().Info().Name, "revision", rev, "error", err)
		return false
	}
	// Log at info level only for the default keyspace, because there may be thousands of other keyspaces.
	level := slog.LevelDebug
	if k.Keyspace().ID() == state.DefaultKeyspace {
		level = slog.LevelInfo
	}
	n.cfg.Logger.Log(ctx, level, "auto compaction done", "keyspace", k.Keyspace().Info().Name, "revision", rev)
	return true
}

// revisionHistory holds timestamped samples of a keyspace's revision, from which periodic auto compaction
// finds the revision that was current one retention period ago.
type revisionHistory struct {
	// nextCheckAt is when to check next whether the keyspace is due for compaction, and lastCompactionAt is
	// when this member last compacted the keyspace.
	nextCheckAt, lastCompactionAt time.Time
	sampleTimes                   []time.Time
	sampledRevisions              []int64
}

// sampleAndFindCompactionRev records the current revision and returns the revision that was current one period ago, or
// 0 if the history is still too short.
func (r *revisionHistory) sampleAndFindCompactionRev(now time.Time, rev int64, period time.Duration) int64 {
	if n := len(r.sampledRevisions); n == 0 || r.sampledRevisions[n-1] != rev {
		r.sampleTimes = append(r.sampleTimes, now)
		r.sampledRevisions = append(r.sampledRevisions, rev)
	}
	var target int64
	keep := 0
	for i, t := range r.sampleTimes {
		if now.Sub(t) >= period {
			target = r.sampledRevisions[i]
			keep = i
		}
	}
	r.sampleTimes = r.sampleTimes[keep:]
	r.sampledRevisions = r.sampledRevisions[keep:]
	return target
}
