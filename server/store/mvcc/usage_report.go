package mvcc

import "metastore.io/metastore/server/store/usage"

// UsageReport says what takes the space in some ranges of a store.
type UsageReport struct {
	Tree                       *usage.Node
	LargestKeys, RewrittenKeys []usage.Key
}

// ReportUsage scans ranges, which must be ascending and disjoint, and ranks at most keyLimit keys. For pause, see
// ScanUsage.
func (s *Store) ReportUsage(ranges []KeyRange, keyLimit int, pause func() error) (UsageReport, error) {
	scan := func(visit func(*KeyUsage)) error {
		for _, r := range ranges {
			if err := s.ScanUsage(r.From, r.To, visit, pause); err != nil {
				return err
			}
			if err := pause(); err != nil {
				return err
			}
		}
		return nil
	}
	// The tree's resolution depends on the total, which only a scan can tell for a part of the store.
	var totalBytes int64
	if len(ranges) == 1 && len(ranges[0].From) == 0 && ranges[0].To == nil {
		totalBytes = s.RowBytes()
	} else if err := scan(func(k *KeyUsage) { totalBytes += k.Bytes() }); err != nil {
		return UsageReport{}, err
	}
	tree := usage.NewBuilder(totalBytes, totalBytes) // only bytes matter
	largest := usage.NewRanking(keyLimit)
	rewritten := usage.NewRanking(keyLimit)
	if err := scan(func(k *KeyUsage) {
		revisions := k.Keys + int64(len(k.History))
		tree.Add(k.Key, k.Totals)
		largest.Add(k.LiveBytes, k.Key, k.Totals, revisions)
		rewritten.Add(revisions-1, k.Key, k.Totals, revisions)
	}); err != nil {
		return UsageReport{}, err
	}
	return UsageReport{Tree: tree.Finish(), LargestKeys: largest.Keys, RewrittenKeys: rewritten.Keys}, nil
}
