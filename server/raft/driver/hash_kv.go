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

// callHash asks a member for the hash of its keys. Any member answers it, not only the
// leader.
const callHash = "hash"

// hashShare is how much of one core a hash takes while entries are applied.
const hashShare = 0.4

// callHashIn is callHash for another keyspace than the default one. Its body is a hashRequest.
const callHashIn = "keyspace/hash"

type hashRequest struct {
	Keyspace state.KeyspaceID `json:"keyspace"`
	Revision int64            `json:"revision"`
}

// KeysHash is the hash of a member's keys. Members with the same Hashed and
// CompactRevision must have the same Hash.
type KeysHash struct {
	// Revision is the member's newest revision. Hash covers the revisions up to Hashed,
	// as far as the compaction at CompactRevision has kept them.
	Revision        int64  `json:"revision"`
	Hashed          int64  `json:"hashed"`
	CompactRevision int64  `json:"compact_revision"`
	Hash            uint32 `json:"hash"`
}

// PeerHash is another member's answer, or why there is none.
type PeerHash struct {
	ID uint64
	KeysHash
	Err error
	// Silent: the peer answers no questions at all. Otherwise it may only take long for its hash.
	Silent bool
}

// KeysHash hashes this member's keys up to a revision; 0 is the newest. One hash
// is made at a time; reads and writes go on meanwhile.
func (h *Host) KeysHash(ctx context.Context, rev int64) (KeysHash, error) {
	return h.keysHash(ctx, h.Keyspace(), rev)
}

// KeysHash is Host.KeysHash for the keyspace.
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
	if k.Gone() { // its rows may have been removed meanwhile, which also explains an error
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

// PeerHashes asks all other members that have ever started, at the same time. For a member in
// silent, it returns the error there instead. The transport of the first group is passed in,
// because a member also asks before Start.
func (h *Host) PeerHashes(ctx context.Context, p Peers, rev int64, silent map[uint64]error) []PeerHash {
	return h.peerHashes(ctx, p, hashRequest{Revision: rev}, silent)
}

// PeerHashes is Host.PeerHashes for the keyspace.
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

// errSilent: the peer answers no question any more.
var errSilent = errors.New("the peer does not answer")

// maxUnanswered is how many simple questions in a row a peer may leave unanswered.
const maxUnanswered = 3

// whileAnswering returns a context for a question that may take long. It ends once the peer does
// not answer simple ones any more.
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

// answers tells whether a peer answers a simple question soon.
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
		return KeysHash{}, fmt.Errorf("decode a peer's answer: %w", err)
	}
	if a.Hash == nil && a.Error == "" {
		a.Error = "the answer has no hash"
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
