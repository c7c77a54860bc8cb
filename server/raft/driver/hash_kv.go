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

// callHash requests the hash of a member's keys. Every member serves it, not only the leader.
const callHash = "hash"

// hashCPUShare is the fraction of one CPU that hashing may use while entries are being applied.
const hashCPUShare = 0.4

// callKeyspaceHash is callHash for a keyspace other than the default one. Its body is a hashRequest.
const callKeyspaceHash = "keyspace/hash"

type hashRequest struct {
	Keyspace state.KeyspaceID `json:"keyspace"`
	Revision int64            `json:"revision"`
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
	ID uint64
	KeysHash
	Err error
	// Unresponsive is set if the peer responds to no request at all, as opposed to being slow at hashing.
	Unresponsive bool
}

// KeysHash hashes this member's default keyspace up to rev, or up to the current revision if rev is 0. Only
// one hash is computed at a time, and it blocks neither reads nor writes.
func (d *Driver) KeysHash(ctx context.Context, rev int64) (KeysHash, error) {
	return d.keysHash(ctx, d.Keyspace(), rev)
}

// KeysHash is Driver.KeysHash for this keyspace.
func (k *Keyspace) KeysHash(ctx context.Context, rev int64) (KeysHash, error) {
	loc := k.currentLocation()
	return loc.keysHash(ctx, loc.state(), rev)
}

func (d *Driver) keysHash(ctx context.Context, k *state.Keyspace, rev int64) (KeysHash, error) {
	select {
	case d.hashSem <- struct{}{}:
		defer func() { <-d.hashSem }()
	case <-ctx.Done():
		return KeysHash{}, ctx.Err()
	}
	pacer := pace.New(hashCPUShare, func() uint64 { return d.Status().Applied })
	var hash uint32
	var compact, current int64
	err := k.RetryWhileDeleting(ctx, func() (err error) {
		hash, compact, current, err = k.KV().HashKVInSteps(rev, func() error { return pacer.Pause(ctx) })
		return err
	})
	if k.IsDeleted() { // its rows may have been removed during the scan, which would also explain an error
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

// PeerHashes concurrently requests the hash from all other members that have ever started. Members listed in
// unresponsive are skipped, and get the error from that map. The caller passes the first group's transport,
// because a member also compares hashes before Start.
func (d *Driver) PeerHashes(ctx context.Context, p Peers, rev int64, unresponsive map[uint64]error) []PeerHash {
	return d.peerHashes(ctx, p, hashRequest{Revision: rev}, unresponsive)
}

// PeerHashes is Driver.PeerHashes for this keyspace.
func (k *Keyspace) PeerHashes(ctx context.Context, p Peers, rev int64, unresponsive map[uint64]error) []PeerHash {
	loc := k.currentLocation()
	return loc.peerHashes(ctx, p, hashRequest{loc.id, rev}, unresponsive)
}

func (d *Driver) peerHashes(ctx context.Context, p Peers, r hashRequest, unresponsive map[uint64]error) []PeerHash {
	if !d.isFirst() {
		p = d.peers
	}
	members := slices.DeleteFunc(d.machine.Load().Members(), func(m state.Member) bool {
		return m.ID == d.cfg.ID || m.Name == ""
	})
	hashes := make([]PeerHash, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		hashes[i].ID, hashes[i].Err = m.ID, unresponsive[m.ID]
		if hashes[i].Err != nil {
			continue
		}
		calls.Add(1)
		go func() {
			defer calls.Done()
			hashes[i].KeysHash, hashes[i].Err = d.peerHash(ctx, p, m.ID, r)
			hashes[i].Unresponsive = errors.Is(hashes[i].Err, errUnresponsive)
		}()
	}
	calls.Wait()
	return hashes
}

// errUnresponsive means that a peer has stopped responding to any request.
var errUnresponsive = errors.New("the peer does not respond")

// maxFailedPings is the number of consecutive failed pings after which a peer counts as unresponsive.
const maxFailedPings = 3

// withLivenessCheck returns a context for a long-running request to a peer. The context is canceled when the
// peer stops responding to pings.
func (d *Driver) withLivenessCheck(ctx context.Context, p Peers, id uint64) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for d.sleep(ctx, d.cfg.RequestTimeout) == nil {
			tries := 0
			for tries < maxFailedPings && !d.ping(ctx, p, id) {
				tries++
			}
			if tries == maxFailedPings {
				cancel(errUnresponsive)
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// ping reports whether a peer responds to a cheap request within an election timeout.
func (d *Driver) ping(ctx context.Context, p Peers, id uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(d.cfg.ElectionTicks)*d.cfg.TickInterval)
	defer cancel()
	_, err := p.Call(ctx, id, callLevel, []byte("{}"))
	return err == nil
}

func (d *Driver) peerHash(ctx context.Context, p Peers, id uint64, r hashRequest) (KeysHash, error) {
	ctx, cancel := d.withLivenessCheck(ctx, p, id)
	defer cancel()
	kind, request := callKeyspaceHash, any(r)
	if r.Keyspace == state.DefaultKeyspace {
		kind, request = callHash, r.Revision
	}
	body, err := json.Marshal(request)
	if err != nil {
		return KeysHash{}, err
	}
	response, err := p.Call(ctx, id, kind, body)
	if cause := context.Cause(ctx); errors.Is(cause, errUnresponsive) {
		return KeysHash{}, cause
	}
	if err != nil {
		return KeysHash{}, err
	}
	var a callResponse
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

func (d *Driver) serveHash(ctx context.Context, kind string, body []byte) callResponse {
	var r hashRequest
	into := any(&r)
	if kind == callHash {
		into = &r.Revision
	}
	if err := json.Unmarshal(body, into); err != nil {
		return callResponse{Error: err.Error()}
	}
	k := d.machine.Load().FindID(r.Keyspace)
	if k == nil || !k.Ready() {
		return callResponse{Error: state.ErrKeyspaceNotFound.Error()}
	}
	hash, err := d.keysHash(ctx, k, r.Revision)
	if err != nil {
		return callResponse{Error: err.Error()}
	}
	return callResponse{Hash: &hash}
}
