package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

// peerCallHashKV requests the hash of a member's keys. Every member serves it, not only the leader.
const peerCallHashKV = "hash"

// peerCallKeyspaceHashKV requests the hash of a member's keys in a keyspace other than the default one. Its
// body is a hashKVRequest.
const peerCallKeyspaceHashKV = "keyspace/hash"

type hashKVRequest struct {
	KeyspaceID state.KeyspaceID `json:"keyspace"`
	Revision   int64            `json:"revision"`
}

// KeysHash is the hash of a member's keys, as in etcd's HashKV. Members with the same HashRevision and
// CompactRevision must have the same Hash.
type KeysHash struct {
	// Revision is the member's current revision. Hash covers the revisions up to HashRevision that survive
	// the compaction at CompactRevision.
	Revision        int64  `json:"revision"`
	HashRevision    int64  `json:"hashed"`
	CompactRevision int64  `json:"compact_revision"`
	Hash            uint32 `json:"hash"`
}

// PeerHash is the hash that a peer has returned, or the error of the request.
type PeerHash struct {
	MemberID uint64
	KeysHash
	Err error
	// Unresponsive is set if the peer responds to no request at all, as opposed to being slow at hashing.
	Unresponsive bool
}

// KeysHash hashes this member's default keyspace up to rev, or up to the current revision if rev is 0. Only
// one hash is computed at a time, and it blocks neither reads nor writes.
func (d *Driver) KeysHash(ctx context.Context, rev int64) (KeysHash, error) {
	return d.computeKeysHash(ctx, d.Keyspace(), rev)
}

// KeysHash hashes this member's copy of the keyspace up to rev, like Driver.KeysHash.
func (k *Keyspace) KeysHash(ctx context.Context, rev int64) (KeysHash, error) {
	loc := k.currentLocation()
	return loc.computeKeysHash(ctx, loc.keyspaceState(), rev)
}

func (d *Driver) computeKeysHash(ctx context.Context, k *state.Keyspace, rev int64) (KeysHash, error) {
	select {
	case d.hashKVSemaphore <- struct{}{}:
		defer func() { <-d.hashKVSemaphore }()
	case <-ctx.Done():
		return KeysHash{}, ctx.Err()
	}
	pacer := pace.New()
	var hash uint32
	var compact, current int64
	err := k.RetryWhileDeletePending(ctx, func() (err error) {
		hash, compact, current, err = k.KV().HashKVInSteps(rev, func() error { return pacer.Pause(ctx) })
		return err
	})
	if k.IsDeleted() {
		// The keyspace was deleted, so its rows may have been removed during the scan. Report the deletion
		// instead of a wrong hash or the scan's error.
		return KeysHash{}, state.ErrKeyspaceNotFound
	}
	if err != nil {
		return KeysHash{}, fmt.Errorf("hash the keys at revision %d: %w", rev, err)
	}
	if rev == 0 {
		rev = current
	}
	return KeysHash{Revision: current, HashRevision: rev, CompactRevision: compact, Hash: hash}, nil
}

// PeerHashes concurrently requests the hash of the default keyspace from all other members that have ever
// started. A member that is listed in unresponsive is not asked; its result is the error from that map. The
// caller passes the transport as p, because a member also compares hashes before Start has given the driver
// one.
func (d *Driver) PeerHashes(ctx context.Context, p PeerTransport, rev int64, unresponsive map[uint64]error) []PeerHash {
	return d.fetchPeerHashes(ctx, p, hashKVRequest{Revision: rev}, unresponsive)
}

// PeerHashes requests the hash of this keyspace from all other members, like Driver.PeerHashes.
func (k *Keyspace) PeerHashes(ctx context.Context, p PeerTransport, rev int64, unresponsive map[uint64]error) []PeerHash {
	loc := k.currentLocation()
	return loc.fetchPeerHashes(ctx, p, hashKVRequest{loc.keyspaceID, rev}, unresponsive)
}

func (d *Driver) fetchPeerHashes(ctx context.Context, p PeerTransport, r hashKVRequest, unresponsive map[uint64]error) []PeerHash {
	if !d.isFirstGroup() {
		p = d.transport
	}
	members := slices.DeleteFunc(d.stateMachine.Load().Members(), func(m state.Member) bool {
		return m.ID == d.cfg.ID || m.Name == ""
	})
	hashes := make([]PeerHash, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		hashes[i].MemberID = m.ID
		hashes[i].Err = unresponsive[m.ID]
		if hashes[i].Err != nil {
			continue
		}
		calls.Add(1)
		go func() {
			defer calls.Done()
			hashes[i].KeysHash, hashes[i].Err = d.fetchPeerHash(ctx, p, m.ID, r)
			hashes[i].Unresponsive = errors.Is(hashes[i].Err, errPeerUnresponsive)
		}()
	}
	calls.Wait()
	return hashes
}

// errPeerUnresponsive means that a peer has stopped responding to any request.
var errPeerUnresponsive = errors.New("the peer does not respond")

// maxFailedPings is the number of consecutive failed pings after which a peer counts as unresponsive.
const maxFailedPings = 3

// withPeerLivenessCheck returns a context for a long-running request to a peer. The context is canceled when the
// peer stops responding to pings.
func (d *Driver) withPeerLivenessCheck(ctx context.Context, p PeerTransport, id uint64) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for d.sleep(ctx, d.cfg.RequestTimeout) == nil {
			tries := 0
			for tries < maxFailedPings && !d.pingPeer(ctx, p, id) {
				tries++
			}
			if tries == maxFailedPings {
				cancel(errPeerUnresponsive)
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// pingPeer reports whether a peer responds to a cheap request within an election timeout.
func (d *Driver) pingPeer(ctx context.Context, p PeerTransport, id uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(d.cfg.ElectionTicks)*d.cfg.TickInterval)
	defer cancel()
	_, err := p.Call(ctx, id, peerCallFeatureLevel, []byte("{}"))
	return err == nil
}

func (d *Driver) fetchPeerHash(ctx context.Context, p PeerTransport, id uint64, r hashKVRequest) (KeysHash, error) {
	ctx, cancel := d.withPeerLivenessCheck(ctx, p, id)
	defer cancel()
	kind := peerCallKeyspaceHashKV
	request := any(r)
	if r.KeyspaceID == state.DefaultKeyspace {
		kind = peerCallHashKV
		request = r.Revision
	}
	body, err := json.Marshal(request)
	if err != nil {
		return KeysHash{}, err
	}
	response, err := p.Call(ctx, id, kind, body)
	if cause := context.Cause(ctx); errors.Is(cause, errPeerUnresponsive) {
		return KeysHash{}, cause
	}
	if err != nil {
		return KeysHash{}, err
	}
	var a peerCallResponse
	if err := json.Unmarshal(response, &a); err != nil {
		return KeysHash{}, fmt.Errorf("decode the peer's response: %w", err)
	}
	if a.Hash == nil && a.Error == "" {
		a.Error = "the response contains no hash"
	}
	if err := a.err(); err != nil {
		return KeysHash{}, err
	}
	return *a.Hash, nil
}

func (d *Driver) serveHashKV(ctx context.Context, kind string, body []byte) peerCallResponse {
	var r hashKVRequest
	into := any(&r)
	if kind == peerCallHashKV {
		into = &r.Revision
	}
	if err := json.Unmarshal(body, into); err != nil {
		return peerCallResponse{Error: err.Error()}
	}
	k := d.stateMachine.Load().KeyspaceByID(r.KeyspaceID)
	if k == nil || !k.IsServable() {
		return peerCallResponse{Error: state.ErrKeyspaceNotFound.Error()}
	}
	hash, err := d.computeKeysHash(ctx, k, r.Revision)
	if err != nil {
		return peerCallResponse{Error: err.Error()}
	}
	return peerCallResponse{Hash: &hash}
}
