package protection

import (
	"errors"
	"math/bits"
	"slices"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/usage"
)

// ageHistogram sums history by the number of revisions since it became obsolete. Each power of two has four buckets.
type ageHistogram [4 * 64]int64

func ageBucket(age int64) int {
	shift := max(bits.Len64(uint64(age))-3, 0)
	return 4*shift + int(age>>shift)
}

// lowestAge is the inverse of ageBucket.
func lowestAge(bucket int) int64 {
	shift := max(bucket/4-1, 0)
	return int64(bucket-4*shift) << shift
}

// medianAge returns the highest age such that the rows of at least that age have half of total.
func (h *ageHistogram) medianAge(total int64) int64 {
	var sum int64
	for bucket, bytes := range slices.Backward(h[:]) {
		if sum += bytes; bytes > 0 && 2*sum >= total {
			return lowestAge(bucket)
		}
	}
	return 0
}

// scannedKeyspace is the usage of one keyspace, in bytes of rows.
type scannedKeyspace struct {
	Keyspace
	// liveTree has only the keys that exist.
	liveTree *usage.Node
	// rowBytes is the size of all rows.
	rowBytes int64
	// historyBytes is what a compaction can remove, and a compaction at halvingRev removes at least half of it.
	historyBytes, halvingRev int64
	// compactedBytes is what a compaction is removing.
	compactedBytes int64
}

func scanKeyspace(k Keyspace, quotaBytes int64, roots kubernetesRoots, pause func() error) (scannedKeyspace, error) {
	s := scannedKeyspace{Keyspace: k}
	kv := k.Keyspace().KV()
	name := k.Info().Name
	rev := kv.Rev()
	compactRev := kv.CompactRev()
	ages := new(ageHistogram)
	tree := usage.NewBuilder(quotaBytes, quotaBytes) // only bytes matter
	err := kv.ScanUsage(nil, nil, func(key *mvcc.KeyUsage) {
		s.rowBytes += key.Bytes()
		if key.Keys > 0 {
			roots.observe(name, key.Key)
			tree.Add(key.Key, usage.Totals{LiveBytes: key.LiveBytes})
		}
		for _, row := range key.History {
			if row.ObsoleteAt <= compactRev {
				s.compactedBytes += row.Bytes
			} else {
				ages[ageBucket(max(rev-row.ObsoleteAt, 0))] += row.Bytes
			}
		}
	}, pause)
	s.liveTree = tree.Finish()
	s.liveTree.Prefix = name
	if k.Keyspace().Availability() == state.Writable {
		s.historyBytes = s.rowBytes - s.liveTree.LiveBytes - s.compactedBytes
		s.halvingRev = rev - ages.medianAge(s.historyBytes)
	}
	return s, err
}

// scan measures the keyspaces under a quota. It calls pause between its steps.
func (m *Manager) scan(q quota, pause func() error) (_ measurement, all []scannedKeyspace, _ error) {
	keyspaces := m.keyspacesUnder(q)
	var rowBytes, historyBytes, compactedBytes int64
	if q.isMembers() {
		rowBytes = m.opts.SoftDeletedBytes()
	}
	for _, k := range keyspaces {
		rowBytes += k.Keyspace().KV().RowBytes()
	}
	size := q.owner.Keyspace().Size()
	root := &usage.Node{}
	roots := kubernetesRoots{}
	for _, k := range keyspaces {
		s, err := scanKeyspace(k, q.bytes, roots, pause)
		if errors.Is(err, mvcc.ErrRetired) { // a replica is loading, or the keyspace was deleted
			continue
		} else if err != nil {
			return measurement{}, nil, err
		}
		all = append(all, s)
		root.Children = append(root.Children, s.liveTree)
		root.Add(s.liveTree.Totals)
		historyBytes += s.historyBytes
		compactedBytes += s.compactedBytes
	}
	storedPerRowByte := float64(max(size.UsedBytes, 1)) / float64(max(rowBytes, 1))
	// A row takes at most its own size, and its part of the engine's overhead.
	atMost := func(bytes int64) float64 { return q.share(bytes) * max(storedPerRowByte, 1) }
	used := max(q.share(size.QuotaUsageBytes())-atMost(compactedBytes), 0)
	overstated := q.share(size.OverstatedBytes)
	leastLive := max(q.share(size.UsedBytes)-overstated-atMost(rowBytes-root.LiveBytes), 0)
	return measurement{
		overstated:      overstated,
		quotaBytes:      q.bytes,
		used:            used,
		live:            min(q.share(root.LiveBytes)*storedPerRowByte, leastLive+maxLiveErrorShare),
		history:         min(atMost(historyBytes), used),
		root:            root,
		kubernetesRoots: roots,
	}, all, nil
}
