package rpc

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/usage"
)

// /metrics needs no credentials, so the labels reveal little: no whole keys, only the first segments of large prefixes,
// nothing of a keyspace with authentication, and of a tenant only what the alert on its quota needs.
const (
	maxMetricPrefixes = 10
	// maxMetricPrefixSlashes admits /registry/GROUP/RESOURCE/.
	maxMetricPrefixSlashes = 4
	// minMetricPrefixPercent is the share of its keyspace from which a prefix is exported.
	minMetricPrefixPercent = 1
	// minTenantQuotaUtilization is the share of its quota from which a tenant's largest prefix is exported.
	minTenantQuotaUtilization = 0.8
	// metricScanRestFactor limits the scans for metrics to 0.5 % of a CPU.
	metricScanRestFactor = 199
)

var descPrefixSize = newMetricDesc("metastore_prefix_size_bytes",
	"Uncompressed size of the live data and history under a prefix, without longer prefixes that are listed apart. "+
		"Covers the ten largest prefixes of the default keyspace, and the largest one of up to ten nearly full keyspaces. "+
		"Absent for a keyspace with authentication.", "keyspace", "prefix")

// prefixMetrics holds the largest prefixes. A scrape gets the result of the last scan, and asks for the next.
type prefixMetrics struct {
	// scraped wakes RunPrefixMetrics, which owns last. The map is keyed by keyspace name, and never changed.
	scraped chan struct{}
	last    atomic.Pointer[map[string]scannedPrefixes]
}

type scannedPrefixes struct {
	version storeVersion
	rows    []usage.Row
}

// storeVersion changes whenever a keyspace's usage does.
type storeVersion struct {
	id            state.KeyspaceID
	rev, rowBytes int64
}

// RunPrefixMetrics updates the metrics of the largest prefixes after scrapes, until ctx is canceled.
func (s *Server) RunPrefixMetrics(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.prefixMetrics.scraped:
		}
		worked, _ := service.RunPaced(ctx, func(pause func() error) error {
			s.updatePrefixMetrics(pause)
			return nil
		})
		if call.Sleep(ctx, metricScanRestFactor*worked) != nil {
			return
		}
	}
}

// updatePrefixMetrics scans the keyspaces that have changed. One that cannot be scanned, such as a replica that is
// loading a snapshot, has no series until the next scan.
func (s *Server) updatePrefixMetrics(pause func() error) {
	last := s.prefixMetrics.load()
	next := map[string]scannedPrefixes{}
	for _, name := range append(s.nearlyFullTenants(), audit.DefaultKeyspace) {
		k := s.keyspaceWithPublicPrefixes(name)
		if k == nil {
			continue
		}
		kv := k.KV()
		version := storeVersion{k.ID(), kv.Rev(), kv.RowBytes()}
		if last[name].version == version {
			next[name] = last[name]
		} else if rows, err := scanMetricPrefixes(kv, pause); err == nil {
			if name != audit.DefaultKeyspace {
				rows = rows[:min(len(rows), 1)]
			}
			next[name] = scannedPrefixes{version, rows}
		}
	}
	s.prefixMetrics.last.Store(&next)
}

func (p *prefixMetrics) load() map[string]scannedPrefixes {
	if last := p.last.Load(); last != nil {
		return *last
	}
	return nil
}

// nearlyFullTenants returns the names of the fullest tenant keyspaces.
func (s *Server) nearlyFullTenants() (names []string) {
	full := slices.DeleteFunc(s.tenantUsage(), func(u keyspaceUsage) bool { return u.quotaUtilization() < minTenantQuotaUtilization })
	slices.SortFunc(full, func(a, b keyspaceUsage) int { return cmp.Compare(b.quotaUtilization(), a.quotaUtilization()) })
	for _, u := range full[:min(len(full), topKeyspacesPerRanking)] {
		names = append(names, u.name)
	}
	return names
}

// keyspaceWithPublicPrefixes returns the named keyspace if metrics may show its prefixes, and otherwise nil.
func (s *Server) keyspaceWithPublicPrefixes(name string) *state.Keyspace {
	k := s.backend.Keyspace()
	if name != audit.DefaultKeyspace {
		k = s.opts.Keyspaces.FindKeyspace(name)
	}
	if k == nil || !k.IsServable() || k.Auth().Enabled() {
		return nil
	}
	return k
}

func scanMetricPrefixes(kv *mvcc.Store, pause func() error) ([]usage.Row, error) {
	tree := usage.NewBuilder(kv.RowBytes(), kv.RowBytes()) // only bytes matter
	if err := kv.ScanUsage(nil, nil, func(k *mvcc.KeyUsage) {
		// Without its last byte, a key that ends with a slash is not its own prefix.
		tree.Add(metricPrefix(k.Key[:max(len(k.Key)-1, 0)]), k.Totals)
	}, pause); err != nil {
		return nil, err
	}
	root := tree.Finish()
	return slices.DeleteFunc(usage.Rows(root, maxMetricPrefixes), func(r usage.Row) bool {
		return 100*r.Bytes() < minMetricPrefixPercent*root.Bytes()
	}), nil
}

// metricPrefix returns the longest prefix of key that a metric may show.
func metricPrefix(key []byte) []byte {
	length := 0
	for range maxMetricPrefixSlashes {
		length += bytes.IndexByte(key[length:], '/') + 1
	}
	return key[:length]
}

// restrictedPrefixLabel returns what a metric may show of a restricted prefix.
func (s *Server) restrictedPrefixLabel(keyspace, prefix string) string {
	if s.keyspaceWithPublicPrefixes(keyspace) == nil {
		return ""
	}
	return usage.Printable(string(metricPrefix([]byte(prefix))))
}

func (m *memberMetricsCollector) collectPrefixMetrics(gauge emitGaugeFunc) {
	for name, scanned := range m.server.prefixMetrics.load() {
		if m.server.keyspaceWithPublicPrefixes(name) != nil { // authentication may have been enabled since the scan
			for _, row := range scanned.rows {
				gauge(descPrefixSize, float64(row.Bytes()), name, usage.Printable(row.Prefix))
			}
		}
	}
	select {
	case m.server.prefixMetrics.scraped <- struct{}{}:
	default:
	}
}
