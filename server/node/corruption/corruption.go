// Package corruption looks for corruption that no request has found. A Checker compares the data of a keyspace
// across members, as etcd does (etcdserver/corrupt.go in v3.7). Package node creates one per keyspace and
// decides when it runs. A Scrubber verifies the checksums of a member's files. Neither blocks reads or writes.
package corruption

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/mvcc"
)

// unknownMemberID is the member ID in a CORRUPT alarm that applies to the whole cluster. It is used when the
// members' hashes differ and no majority agrees on one, so the corrupt member cannot be identified.
const unknownMemberID = 0

// Checker detects corruption by comparing the members' hashes of one keyspace. Its methods must not be called
// concurrently.
type Checker struct {
	localMemberID uint64
	hashSource    hashSource
	log           *slog.Logger
	// minPeerTimeout is the minimum time that peers get to compute a hash.
	minPeerTimeout time.Duration
	// lastVerifiedCompactRev is the latest compaction revision at which all members had the same hash.
	lastVerifiedCompactRev int64
}

// hashSource provides the members' hashes of a keyspace. Its methods apply their own timeouts.
type hashSource interface {
	KeysHash(ctx context.Context, rev int64) (driver.KeysHash, error)
	// PeerHashes returns the hashes of all other members at a revision.
	PeerHashes(ctx context.Context, rev int64) []driver.PeerHash
	// CompactionHashes returns the hashes of this member's compactions, newest first.
	CompactionHashes() []mvcc.KVHash
	// ReadBarrier returns once this member has applied everything that was committed before the call.
	ReadBarrier(ctx context.Context) error
	// RaiseCorruptAlarm raises the CORRUPT alarm for a member, unless it is already active.
	RaiseCorruptAlarm(ctx context.Context, member uint64) error
}

const (
	// The timeout for a peer to compute a hash is requestTimeoutMultiplier times the request timeout, plus
	// localHashDurationMultiplier times the duration of this member's own computation. A timeout is needed because a
	// peer with a hung disk may never respond.
	requestTimeoutMultiplier    = 3
	localHashDurationMultiplier = 5
)

// fetchPeerHashes asks the peers for their hash at a revision. localDuration is how long this member took to
// compute its own hash.
func (c *Checker) fetchPeerHashes(ctx context.Context, rev int64, localDuration time.Duration) []driver.PeerHash {
	ctx, cancel := context.WithTimeout(ctx, c.minPeerTimeout+localHashDurationMultiplier*localDuration)
	defer cancel()
	return c.hashSource.PeerHashes(ctx, rev)
}

// RunInitialCheck compares this member's data with its peers before it joins Raft: a member must not serve, vote or
// lead with data that differs from theirs. Peers that do not respond, or that have a different compact
// revision, are ignored.
func (c *Checker) RunInitialCheck(ctx context.Context) error {
	start := time.Now()
	local, err := c.hashSource.KeysHash(ctx, 0)
	if err != nil {
		return err
	}
	peers := c.fetchPeerHashes(ctx, local.HashRevision, time.Since(start))
	agree := []uint64{c.localMemberID}
	var differ []driver.PeerHash
	for _, p := range peers {
		switch {
		case p.Err != nil:
			c.log.Warn("initial corruption check: failed to get a peer's hash", "peer", fmt.Sprintf("%x", p.MemberID),
				"revision", local.HashRevision, "error", p.Err)
		case p.CompactRevision != local.CompactRevision:
			c.log.Warn("initial corruption check: a peer has a different compact revision", "peer", fmt.Sprintf("%x", p.MemberID),
				"compact-revision", local.CompactRevision, "peer-compact-revision", p.CompactRevision)
		case p.Hash == local.Hash:
			agree = append(agree, p.MemberID)
		default:
			differ = append(differ, p)
			c.log.Error("initial corruption check: this member's data differs from a peer's", "peer",
				fmt.Sprintf("%x", p.MemberID), "revision", local.HashRevision,
				"compact-revision", local.CompactRevision, "hash", formatHash(local.Hash), "peer-hash", formatHash(p.Hash))
		}
	}
	quorum := (len(peers)+1)/2 + 1
	if len(differ) > 0 && len(agree) < quorum {
		return c.mismatchError(local, differ, quorum)
	}
	if compared := len(agree) - 1 + len(differ); compared > 0 {
		c.log.Info("initial corruption check passed", "revision", local.HashRevision, "peers-compared", compared)
	} else if len(peers) > 0 {
		c.log.Warn("initial corruption check: no peer has a comparable hash, so corruption cannot be detected",
			"revision", local.HashRevision)
	}
	return nil
}

func (c *Checker) mismatchError(local driver.KeysHash, differ []driver.PeerHash, quorum int) error {
	same := 0
	var ids []string
	for _, p := range differ {
		ids = append(ids, fmt.Sprintf("%x", p.MemberID))
		if p.Hash == differ[0].Hash {
			same++
		}
	}
	summary := fmt.Sprintf("the data of this member (%x) differs from that of members %v at revision %d (local hash %s, peer hash %s)",
		c.localMemberID, ids, local.HashRevision, formatHash(local.Hash), formatHash(differ[0].Hash))
	if same >= quorum {
		return exit.Errorf(exit.DataCorrupt,
			"%s; those members are a majority, so this member must not serve requests: replace it", summary)
	}
	return fmt.Errorf("%s, and no majority agrees on a hash; start the other members first, or determine which data is correct "+
		"and replace the other members", summary)
}

// RunPeriodicCheck runs on the leader. It compares hashes at the latest revision and raises the CORRUPT alarm for
// members whose data differs.
func (c *Checker) RunPeriodicCheck(ctx context.Context) error {
	start := time.Now()
	local, err := c.hashSource.KeysHash(ctx, 0)
	if err != nil {
		return err
	}
	peers := c.fetchPeerHashes(ctx, local.HashRevision, time.Since(start))
	// After the read barrier, the leader has applied everything that the peers had applied when they
	// responded. A peer whose revision is still ahead of the leader's must therefore be corrupt.
	if err := c.hashSource.ReadBarrier(ctx); err != nil {
		return err
	}
	recheck, err := c.hashSource.KeysHash(ctx, 0)
	if err != nil {
		return err
	}
	if recheck.HashRevision == local.HashRevision && recheck.CompactRevision == local.CompactRevision && recheck.Hash != local.Hash {
		return c.raiseCorruptAlarms(ctx, []uint64{c.localMemberID}, "hashing the same revision twice gave different results", local)
	}
	hashes := map[uint64]uint32{c.localMemberID: local.Hash}
	var ahead []uint64
	for _, p := range peers {
		switch {
		case p.Err != nil:
			c.log.Warn("corruption check: failed to get a peer's hash", "peer", fmt.Sprintf("%x", p.MemberID),
				"revision", local.HashRevision, "error", p.Err)
		case p.Revision > recheck.Revision || p.CompactRevision > recheck.CompactRevision:
			ahead = append(ahead, p.MemberID)
		case p.CompactRevision == local.CompactRevision:
			hashes[p.MemberID] = p.Hash
		}
	}
	if err := c.raiseCorruptAlarms(ctx, ahead, "the member's revision is ahead of the leader's", local); err != nil {
		return err
	}
	c.log.Debug("corruption check", "revision", local.HashRevision, "members-compared", len(hashes))
	return c.raiseCorruptAlarms(ctx, mismatchedMembers(len(peers)+1, hashes), "the member's data differs from the majority's", local)
}

// RunCompactHashCheck runs on the leader. It compares the hashes that the members computed during their recent
// compactions, which cover rows that can no longer change.
func (c *Checker) RunCompactHashCheck(ctx context.Context) error {
	for _, local := range c.hashSource.CompactionHashes() {
		if local.Rev <= c.lastVerifiedCompactRev {
			return nil
		}
		peers := c.fetchPeerHashes(ctx, local.Rev, 0)
		hashes := map[uint64]uint32{c.localMemberID: local.CRC32}
		for _, p := range peers {
			if p.Err == nil && p.CompactRevision == local.CompactRev {
				hashes[p.MemberID] = p.Hash
			}
		}
		if mismatched := mismatchedMembers(len(peers)+1, hashes); len(mismatched) > 0 {
			return c.raiseCorruptAlarms(ctx, mismatched, "the member's compacted data differs from the majority's",
				driver.KeysHash{HashRevision: local.Rev, CompactRevision: local.CompactRev, Hash: local.CRC32})
		}
		if len(hashes) == len(peers)+1 {
			c.lastVerifiedCompactRev = local.Rev
			c.log.Debug("compaction hash check finished", "revision", local.Rev, "members-compared", len(hashes))
			return nil
		}
		// Some member has no hash for this compaction, because it joined later or has not run the compaction
		// yet. Try the next older compaction.
	}
	return nil
}

// mismatchedMembers returns the sorted IDs of the members whose hash differs from the majority's. If the
// hashes differ and no majority of all members agrees, it returns unknownMemberID.
func mismatchedMembers(members int, hashes map[uint64]uint32) (mismatched []uint64) {
	count := map[uint32]int{}
	for _, h := range hashes {
		count[h]++
	}
	if len(count) < 2 {
		return nil
	}
	for id, h := range hashes {
		if count[h] < members/2+1 {
			mismatched = append(mismatched, id)
		}
	}
	if len(mismatched) == len(hashes) {
		return []uint64{unknownMemberID}
	}
	slices.Sort(mismatched)
	return mismatched
}

// raiseCorruptAlarms raises the CORRUPT alarm for each of the given members.
func (c *Checker) raiseCorruptAlarms(ctx context.Context, members []uint64, reason string, local driver.KeysHash) error {
	var errs []error
	for _, id := range members {
		if id == unknownMemberID {
			reason = "the members' data differs, and no majority agrees on a hash"
		}
		c.log.Error("corrupt data found", "member", fmt.Sprintf("%x", id), "reason", reason,
			"revision", local.HashRevision, "compact-revision", local.CompactRevision, "leader-hash", formatHash(local.Hash))
		errs = append(errs, c.hashSource.RaiseCorruptAlarm(ctx, id))
	}
	return errors.Join(errs...)
}

func formatHash(h uint32) string { return fmt.Sprintf("%08x", h) }
