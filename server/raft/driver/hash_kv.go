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
const hashShare = 0.4

// callKeyspaceHash is callHash for a keyspace other than the default one. Its body is a hashRequest.
const callHashIn = "keyspace/hash"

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
	Hashed          int64  `json:"hashed"`
	CompactRevision int64  `json:"compact_revision"`
	Hash            uint32 `json:"hash"`
}

// PeerHash is the hash that a peer has returned, or the error of the request.
type PeerHash struct {
	ID uint64
	KeysHash
	Err error
	// Unresponsive is set if the peer responds to no request at all, as opposed to being slow at hashing.
	Silent bool
}

// KeysHash hashes this member's default keyspace up to rev, or up to the current revision if rev is 0. Only
// one hash is computed at a time, and it blocks neither reads nor writes.
func (h *Host) KeysHash(ctx context.Context, rev int64) (KeysHash, error) {
	return h.keysHash(ctx, h.Keyspace(), rev)
}

// KeysHash is Driver.KeysHash for this keyspace.
func (k *Keyspace) KeysHash(ctx context.Context, rev int64) (KeysHash, error) {
	at := k.currentSite()
	return at.keysHash(ctx, at.state(), rev)
}

func (h *Host) keysHash(ctx context.Context, k *state.Keyspace, rev int64) (KeysHash, error) {
	select {
	case h.hashing <- struct{}{}:
		defer func() { <-h.hashing }()
	case <-ctx.Done():
		return KeysHash{}, ctx.Err()
	}
	pacer := pace.New(hashShare, func() uint64 { return h.Status().Applied })
	var hash uint32
	var compact, current int64
	err := k.RetryWhileDeleting(ctx, func() (err error) {
		hash, compact, current, err = k.KV().HashKVInSteps(rev, func() error { return pacer.Pause(ctx) })
		return err
	})
	if k.Gone() { // its rows may have been removed during the scan, which would also explain an error
		return KeysHash{}, state.ErrKeyspaceNotFound
	}
	if err != nil {
		return KeysHash{}, fmt.Errorf("hash the keys at revision %d: %w", rev, err)
	}
	if rev == 0 {
		rev = current
	}
	return KeysHash{Revision: current, Hashed: rev, CompactRevision: compact, Hash: hash}, nil
}

// PeerHashes concurrently requests the hash from all other members that have ever started. Members listed in
// unresponsive are skipped, and get the error from that map. The caller passes the first group's transport,
// because a member also compares hashes before Start.
func (h *Host) PeerHashes(ctx context.Context, p Peers, rev int64, silent map[uint64]error) []PeerHash {
	return h.peerHashes(ctx, p, hashRequest{Revision: rev}, silent)
}

// PeerHashes is Driver.PeerHashes for this keyspace.
func (k *Keyspace) PeerHashes(ctx context.Context, p Peers, rev int64, silent map[uint64]error) []PeerHash {
	at := k.currentSite()
	return at.peerHashes(ctx, p, hashRequest{at.id, rev}, silent)
}

func (h *Host) peerHashes(ctx context.Context, p Peers, r hashRequest, silent map[uint64]error) []PeerHash {
	if !h.isFirst() {
		p = h.peers
	}
	members := slices.DeleteFunc(h.machine.Load().Members(), func(m state.Member) bool {
		return m.ID == h.c.ID || m.Name == ""
	})
	answers := make([]PeerHash, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		answers[i].ID, answers[i].Err = m.ID, silent[m.ID]
		if answers[i].Err != nil {
			continue
		}
		calls.Add(1)
		go func() {
			defer calls.Done()
			answers[i].KeysHash, answers[i].Err = h.peerHash(ctx, p, m.ID, r)
			answers[i].Silent = errors.Is(answers[i].Err, errSilent)
		}()
	}
	calls.Wait()
	return answers
}

// errUnresponsive means that a peer has stopped responding to any request.
var errSilent = errors.New("the peer does not respond")

// maxFailedPings is the number of consecutive failed pings after which a peer counts as unresponsive.
const maxUnanswered = 3

// withLivenessCheck returns a context for a long-running request to a peer. The context is canceled when the
// peer stops responding to pings.
func (h *Host) whileAnswering(ctx context.Context, p Peers, id uint64) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for h.pause(ctx, h.c.RequestTimeout) == nil {
			tries := 0
			for tries < maxUnanswered && !h.answers(ctx, p, id) {
				tries++
			}
			if tries == maxUnanswered {
				cancel(errSilent)
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// ping reports whether a peer responds to a cheap request within an election timeout.
func (h *Host) answers(ctx context.Context, p Peers, id uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(h.c.ElectionTicks)*h.c.TickInterval)
	defer cancel()
	_, err := p.Call(ctx, id, callLevel, []byte("{}"))
	return err == nil
}

func (h *Host) peerHash(ctx context.Context, p Peers, id uint64, r hashRequest) (KeysHash, error) {
	ctx, cancel := h.whileAnswering(ctx, p, id)
	defer cancel()
	kind, request := callHashIn, any(r)
	if r.Keyspace == state.DefaultKeyspace {
		kind, request = callHash, r.Revision
	}
	body, err := json.Marshal(request)
	if err != nil {
		return KeysHash{}, err
	}
	answer, err := p.Call(ctx, id, kind, body)
	if cause := context.Cause(ctx); errors.Is(cause, errSilent) {
		return KeysHash{}, cause
	}
	if err != nil {
		return KeysHash{}, err
	}
	var a callAnswer
	if err := json.Unmarshal(answer, &a); err != nil {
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

func (h *Host) answerHash(ctx context.Context, kind string, body []byte) callAnswer {
	var r hashRequest
	into := any(&r)
	if kind == callHash {
		into = &r.Revision
	}
	if err := json.Unmarshal(body, into); err != nil {
		return callAnswer{Error: err.Error()}
	}
	k := h.machine.Load().FindID(r.Keyspace)
	if k == nil || !k.Ready() {
		return callAnswer{Error: state.ErrKeyspaceNotFound.Error()}
	}
	hash, err := h.keysHash(ctx, k, r.Revision)
	if err != nil {
		return callAnswer{Error: err.Error()}
	}
	return callAnswer{Hash: &hash}
}
