// Package corruption compares the data of a keyspace between members, as etcd does
// (etcdserver/corrupt.go of v3.7). node makes a Check for each keyspace, and decides when it runs.
// No check holds up reads or writes.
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

// unknownMember stands for the whole cluster in an alarm: the members' data differ, and no majority
// agrees on what is right.
const unknownMember = 0

// Check compares the members' data of one keyspace. One of its methods may run at a time.
type Check struct {
	self  uint64
	group comparison
	log   *slog.Logger
	// patience is the least time that peers get for a hash.
	patience time.Duration
	// checked is the newest compaction for which all members had the same hash.
	checked int64
}

// comparison gives access to the members' data of a keyspace. Its methods limit their own time.
type comparison interface {
	KeysHash(ctx context.Context, rev int64) (driver.KeysHash, error)
	// PeerHashes returns the hashes of all other members at a revision.
	PeerHashes(ctx context.Context, rev int64) []driver.PeerHash
	// CompactionHashes returns this member's hashes, the newest first.
	CompactionHashes() []mvcc.Hash
	// ReadBarrier returns when everything is applied here that was committed
	// anywhere before.
	ReadBarrier(ctx context.Context) error
	// RaiseCorrupt raises the CORRUPT alarm for a member, unless it is on.
	RaiseCorrupt(ctx context.Context, member uint64) error
}

const (
	// A peer may take patientRequests request timeouts for a hash, plus slowerPeers times as long
	// as this member took. There is a limit because a peer whose disk hangs may never answer.
	patientRequests = 3
	slowerPeers     = 5
)

// peerHashes asks the peers for the hash at a revision. took is how long this member needed for its
// own hash.
func (c *Check) peerHashes(ctx context.Context, rev int64, took time.Duration) []driver.PeerHash {
	ctx, cancel := context.WithTimeout(ctx, c.patience+slowerPeers*took)
	defer cancel()
	return c.group.PeerHashes(ctx, rev)
}

// Initial compares this member's data with its peers' before it takes part: it must not serve, vote
// or lead with data that the others do not have. Peers that do not answer, or are compacted to
// another revision, do not count.
func (c *Check) Initial(ctx context.Context) error {
	begin := time.Now()
	own, err := c.group.KeysHash(ctx, 0)
	if err != nil {
		return err
	}
	peers := c.peerHashes(ctx, own.Hashed, time.Since(begin))
	agree, differ := []uint64{c.self}, []driver.PeerHash(nil)
	for _, p := range peers {
		switch {
		case p.Err != nil:
			c.log.Warn("initial corruption check: no hash of a peer", "peer", fmt.Sprintf("%x", p.ID), "revision", own.Hashed, "error", p.Err)
		case p.CompactRevision != own.CompactRevision:
			c.log.Warn("initial corruption check: a peer is compacted to another revision", "peer", fmt.Sprintf("%x", p.ID),
				"compact-revision", own.CompactRevision, "peer-compact-revision", p.CompactRevision)
		case p.Hash == own.Hash:
			agree = append(agree, p.ID)
		default:
			differ = append(differ, p)
			c.log.Error("initial corruption check: the data of this member differ from a peer's", "peer", fmt.Sprintf("%x", p.ID), "revision", own.Hashed,
				"compact-revision", own.CompactRevision, "hash", hashText(own.Hash), "peer-hash", hashText(p.Hash))
		}
	}
	quorum := (len(peers)+1)/2 + 1
	if len(differ) > 0 && len(agree) < quorum {
		return c.refuseStart(own, differ, quorum)
	}
	if compared := len(agree) - 1 + len(differ); compared > 0 {
		c.log.Info("initial corruption check passed", "revision", own.Hashed, "peers-compared", compared)
	} else if len(peers) > 0 {
		c.log.Warn("initial corruption check: no peer has a hash to compare with, so that damage would not be noticed", "revision", own.Hashed)
	}
	return nil
}

func (c *Check) refuseStart(own driver.KeysHash, differ []driver.PeerHash, quorum int) error {
	same := 0
	var ids []string
	for _, p := range differ {
		ids = append(ids, fmt.Sprintf("%x", p.ID))
		if p.Hash == differ[0].Hash {
			same++
		}
	}
	what := fmt.Sprintf("the data of this member, %x, differ from that of %v at revision %d (hash %s, theirs %s)",
		c.self, ids, own.Hashed, hashText(own.Hash), hashText(differ[0].Hash))
	if same >= quorum {
		return exit.Errorf(exit.Corrupt, "%s, who are a majority; this member must not serve: replace it", what)
	}
	return fmt.Errorf("%s, and no majority tells who is right; start the other members first, or find out which data are right and replace the other members", what)
}

// Periodic runs on the leader. It compares the newest data, and raises the CORRUPT alarm for members
// whose data differ.
func (c *Check) Periodic(ctx context.Context) error {
	begin := time.Now()
	own, err := c.group.KeysHash(ctx, 0)
	if err != nil {
		return err
	}
	peers := c.peerHashes(ctx, own.Hashed, time.Since(begin))
	// Now the leader has applied all that the peers had applied when they answered.
	if err := c.group.ReadBarrier(ctx); err != nil {
		return err
	}
	again, err := c.group.KeysHash(ctx, 0)
	if err != nil {
		return err
	}
	if again.Hashed == own.Hashed && again.CompactRevision == own.CompactRevision && again.Hash != own.Hash {
		return c.raise(ctx, []uint64{c.self}, "the same rows gave two hashes", own)
	}
	hashes := map[uint64]uint32{c.self: own.Hash}
	var ahead []uint64
	for _, p := range peers {
		switch {
		case p.Err != nil:
			c.log.Warn("corruption check: no hash of a peer", "peer", fmt.Sprintf("%x", p.ID), "revision", own.Hashed, "error", p.Err)
		case p.Revision > again.Revision || p.CompactRevision > again.CompactRevision:
			ahead = append(ahead, p.ID)
		case p.CompactRevision == own.CompactRevision:
			hashes[p.ID] = p.Hash
		}
	}
	if err := c.raise(ctx, ahead, "it is ahead of its leader", own); err != nil {
		return err
	}
	c.log.Debug("corruption check", "revision", own.Hashed, "members-compared", len(hashes))
	return c.raise(ctx, oddOnes(len(peers)+1, hashes), "its data differ", own)
}

// Compacted also runs on the leader. It compares the rows that the members had before their last
// compactions. These rows cannot change any more.
func (c *Check) Compacted(ctx context.Context) error {
	for _, own := range c.group.CompactionHashes() {
		if own.Rev <= c.checked {
			return nil
		}
		peers := c.peerHashes(ctx, own.Rev, 0)
		hashes := map[uint64]uint32{c.self: own.Sum}
		for _, p := range peers {
			if p.Err == nil && p.CompactRevision == own.CompactRev {
				hashes[p.ID] = p.Hash
			}
		}
		if odd := oddOnes(len(peers)+1, hashes); len(odd) > 0 {
			return c.raise(ctx, odd, "its compacted data differ",
				driver.KeysHash{Hashed: own.Rev, CompactRevision: own.CompactRev, Hash: own.Sum})
		}
		if len(hashes) == len(peers)+1 {
			c.checked = own.Rev
			c.log.Debug("compaction hash check", "revision", own.Rev, "members-compared", len(hashes))
			return nil
		}
		// A member is new, or has not made this compaction yet. All may have an older one.
	}
	return nil
}

// oddOnes returns the members whose hash differs from the majority's, in order. If hashes differ
// and no majority of all members agrees, it returns unknownMember.
func oddOnes(members int, hashes map[uint64]uint32) (odd []uint64) {
	count := map[uint32]int{}
	for _, h := range hashes {
		count[h]++
	}
	if len(count) < 2 {
		return nil
	}
	for id, h := range hashes {
		if count[h] < members/2+1 {
			odd = append(odd, id)
		}
	}
	if len(odd) == len(hashes) {
		return []uint64{unknownMember}
	}
	slices.Sort(odd)
	return odd
}

// raise raises the alarm for each of the members.
func (c *Check) raise(ctx context.Context, members []uint64, why string, own driver.KeysHash) error {
	var errs []error
	for _, id := range members {
		if id == unknownMember {
			why = "the members' data differ, and no majority of them agrees"
		}
		c.log.Error("corrupt data found", "member", fmt.Sprintf("%x", id), "reason", why,
			"revision", own.Hashed, "compact-revision", own.CompactRevision, "leader-hash", hashText(own.Hash))
		errs = append(errs, c.group.RaiseCorrupt(ctx, id))
	}
	return errors.Join(errs...)
}

func hashText(h uint32) string { return fmt.Sprintf("%08x", h) }
