package protection

import (
	"fmt"
	"iter"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// LargeWriteBytes is the cost from which a write is among the first to wait for a compaction.
const LargeWriteBytes = 16 << 10

// quotasOver yields the protected quotas that a write to k counts toward. A replica's writes are for its source to judge.
func (m *Manager) quotasOver(k Keyspace) iter.Seq[quota] {
	return func(yield func(quota) bool) {
		mayBeProtected := m.opts.Enabled || k.Info().Settings.QuotaProtection > 0
		if !mayBeProtected || k.Keyspace().Replication().IsReplica() {
			return
		}
		if q, isProtected := m.quotaOf(k); isProtected && !yield(q) {
			return
		}
		if q, isProtected := m.quotaOf(m.opts.Default); isProtected && k.Info().ID != state.DefaultKeyspace {
			yield(q)
		}
	}
}

// Delay is the reason why a write should wait.
type Delay int

const (
	// NoDelay lets the write proceed.
	NoDelay Delay = iota
	// ForVerdict means that the store has outgrown the last verdict, or that the member has just started.
	ForVerdict
	// ForSpace means that a quota fills faster than its history is compacted.
	ForSpace
)

// DelayOf returns whether a write to k should wait. It also makes Run keep up with the writes.
func (m *Manager) DelayOf(k Keyspace, costBytes int) (delay Delay) {
	for q := range m.quotasOver(k) {
		delay = max(delay, m.delayUnder(q, costBytes))
	}
	return delay
}

func (m *Manager) delayUnder(q quota, costBytes int) (delay Delay) {
	bytes := q.usageBytes()
	used := q.share(bytes)
	if used < dominantStopShare {
		return NoDelay
	}
	g := m.guardOf(q)
	if g == nil || g.verdict.Load() == initialVerdict {
		m.wakeUp()
		return ForVerdict
	}
	v := g.verdict.Load()
	// One large write must not take the space that is left for small ones.
	fitsOnlyAfterCompaction := used >= v.compactAt && q.share(bytes+int64(costBytes)) >= v.delayAt(false)
	switch {
	case used >= v.delayAt(costBytes >= LargeWriteBytes), fitsOnlyAfterCompaction:
		delay = ForSpace
	case bytes >= g.outdatedAtBytes.Load():
		delay = ForVerdict
	}
	if delay != NoDelay || q.share(bytes-g.checkedBytes.Load()) >= minStepShare {
		m.wakeUp()
	}
	return delay
}

func (m *Manager) wakeUp() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// RestrictedPut is a put under a restricted prefix.
type RestrictedPut struct {
	put *pb.PutRequest
	restriction
}

// RestrictedPuts returns the puts of a request to k that a restriction covers, in either branch of a transaction.
func (m *Manager) RestrictedPuts(k Keyspace, request proto.Message) (all []RestrictedPut) {
	for q := range m.quotasOver(k) {
		v := m.verdictOf(q)
		if len(v.restricted) == 0 {
			continue
		}
		forEachPut(request, func(put *pb.PutRequest) {
			if r, isRestricted := v.restrictionOf(k.Info().Name, string(put.GetKey())); isRestricted {
				all = append(all, RestrictedPut{put, r})
			}
		})
	}
	return all
}

func forEachPut(request proto.Message, visit func(*pb.PutRequest)) {
	switch r := request.(type) {
	case *pb.PutRequest:
		if r != nil {
			visit(r)
		}
	case *pb.TxnRequest:
		for _, op := range slices.Concat(r.GetSuccess(), r.GetFailure()) {
			forEachPut(op.GetRequestPut(), visit)
			forEachPut(op.GetRequestTxn(), visit)
		}
	}
}

// Refusal returns the status error for the first put that creates a key or grows its value too much, or nil. It reads
// the current values, and may block.
func (m *Manager) Refusal(k Keyspace, puts []RestrictedPut) (refusal, err error) {
	for _, p := range puts {
		current, err := k.Keyspace().KV().Range(p.put.Key, nil, mvcc.RangeOptions{})
		if err != nil {
			return nil, err
		}
		what := "new keys"
		if len(current.KVs) > 0 {
			if len(p.put.Value)-len(current.KVs[0].Value) <= p.toleranceBytes {
				continue
			}
			what = "values that grow"
			if p.toleranceBytes > 0 {
				what += fmt.Sprintf(" by more than %d bytes", p.toleranceBytes)
			}
		}
		m.refusedCount.Add(1)
		return status.Errorf(codes.ResourceExhausted,
			"quota protection: the store is nearly full, and the prefix %q has reached its limit, "+
				"so %s are refused there; delete keys or raise the quota", p.prefix, what), nil
	}
	return nil, nil
}
