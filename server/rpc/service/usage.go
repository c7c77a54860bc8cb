package service

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/usage"
)

const (
	defaultUsageRows = 15
	minUsageKeys     = 5
)

// usageServer implements the Usage service.
type usageServer struct {
	*Keyspace
	metastorepb.UnsafeUsageServer
}

// usageViewer is what the caller of the Usage service may see.
type usageViewer struct{ authz.Viewer }

func (s *usageServer) Get(ctx context.Context, r *metastorepb.UsageRequest) (*metastorepb.UsageResponse, error) {
	caller, err := s.authorizer.AuthorizeViewer(ctx)
	if err != nil {
		return nil, err
	}
	viewer := usageViewer{caller}
	if r.Limit > metastorepb.MaxUsageLimit {
		return nil, status.Errorf(codes.InvalidArgument, "limit is %d; it must be at most %d",
			r.Limit, metastorepb.MaxUsageLimit)
	}
	rowLimit := cmp.Or(int(r.Limit), defaultUsageRows)
	keyLimit := max(rowLimit/3, minUsageKeys)
	resp := &metastorepb.UsageResponse{
		Keyspace: cmp.Or(s.backend.Info().Name, audit.DefaultKeyspace), QuotaBytes: s.limits.QuotaBytes(),
		Partial: !viewer.mayReadPrefix(""), QuotaProtection: s.member.Protection.Protects(s.backend),
	}
	var report mvcc.UsageReport
	if err := s.runUsageScan(ctx, func(pause func() error) (err error) {
		if !resp.Partial && !s.backend.Keyspace().IsOutOfSpace() {
			if resp.Allowances, err = s.allowancesUnder(string(r.Prefix), keyLimit, pause); err != nil {
				return err
			}
		}
		return s.readKeyspace(ctx, func(k *state.Keyspace) (err error) {
			resp.Revision = k.KV().Rev()
			resp.NoSpace = k.IsOutOfSpace()
			if !resp.Partial {
				resp.SizeBytes = k.Size().QuotaUsageBytes()
			}
			report, err = k.KV().ReportUsage(viewer.readableRanges(r.Prefix), keyLimit, pause)
			return notFoundIfDeleted(k, err)
		})
	}); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := viewer.RecheckAuthRevision(); err != nil {
		return nil, err
	}
	resp.Total = prefixUsageToProto(usage.Row{Prefix: string(r.Prefix), Totals: report.Tree.Totals})
	for _, row := range usage.Rows(report.Tree, rowLimit) {
		if len(row.Prefix) < len(r.Prefix) {
			row.Prefix = string(r.Prefix)
		}
		resp.Prefixes = append(resp.Prefixes, prefixUsageToProto(row))
	}
	resp.LargestKeys = keyUsageToProto(report.LargestKeys)
	resp.MostRewrittenKeys = keyUsageToProto(report.RewrittenKeys)
	restricted := map[string][]string{}
	for _, x := range s.member.Protection.Restrictions() {
		if name := cmp.Or(x.Keyspace, audit.DefaultKeyspace); viewer.mayReadPrefix(x.Prefix) {
			restricted[name] = append(restricted[name], usage.Printable(x.Prefix))
		}
	}
	resp.RestrictedPrefixes = restricted[resp.Keyspace]
	if viewer.IsClusterAdmin && len(r.Prefix) == 0 {
		resp.Keyspaces = s.largestKeyspaces(keyLimit, restricted)
	}
	return resp, nil
}

// allowancesUnder returns the allowances of the limit largest resources that have keys with a prefix.
func (s *usageServer) allowancesUnder(prefix string, limit int, pause func() error) (rows []*metastorepb.PrefixAllowance, _ error) {
	all, err := s.member.Protection.Allowances(s.backend, pause)
	for _, a := range all {
		if strings.HasPrefix(a.Prefix, prefix) || strings.HasPrefix(prefix, a.Prefix) {
			rows = append(rows, &metastorepb.PrefixAllowance{
				Prefix:      usage.Printable(a.Prefix),
				Remainder:   a.IsRemainder,
				LiveBytes:   a.LiveBytes,
				GrowthBytes: a.GrowthBytes,
			})
		}
	}
	return rows[:min(len(rows), limit)], err
}

func (v usageViewer) mayReadPrefix(prefix string) bool {
	end := prefixEnd([]byte(prefix))
	if end == nil {
		end = []byte{0}
	}
	// No permission covers the empty key, which cannot exist.
	return v.Users.CheckRead(v.Identity, []byte(cmp.Or(prefix, "\x00")), end) == nil
}

// readableRanges returns the parts of a prefix that the viewer may read.
func (v usageViewer) readableRanges(prefix []byte) (ranges []mvcc.KeyRange) {
	end := prefixEnd(prefix)
	for from, to := range v.Users.ReadableRanges(v.Identity) {
		if bytes.Compare(from, prefix) < 0 {
			from = prefix
		}
		prefixEndsFirst := end != nil && bytes.Compare(end, to) < 0
		if to == nil || prefixEndsFirst {
			to = end
		}
		if to == nil || bytes.Compare(from, to) < 0 {
			ranges = append(ranges, mvcc.KeyRange{From: from, To: to})
		}
	}
	return ranges
}

// prefixEnd returns the first key after those with a prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	for i, b := range slices.Backward(prefix) {
		if b < 0xff {
			return append(slices.Clone(prefix[:i]), b+1)
		}
	}
	return nil
}

// largestKeyspaces returns the limit largest keyspaces and those with restricted prefixes, or nil without tenants.
func (s *Keyspace) largestKeyspaces(limit int, restricted map[string][]string) (top []*metastorepb.KeyspaceUsage) {
	others := s.cluster.OtherKeyspaces()
	if len(others) == 0 {
		return nil
	}
	own := &metastorepb.KeyspaceUsage{Name: audit.DefaultKeyspace, SizeBytes: s.backend.Keyspace().KV().RowBytes(), QuotaBytes: -1}
	all := slices.Insert(others, 0, own)
	slices.SortStableFunc(all, func(a, b *metastorepb.KeyspaceUsage) int { return cmp.Compare(b.SizeBytes, a.SizeBytes) })
	for i, k := range all {
		if k.RestrictedPrefixes = restricted[k.Name]; i < limit || len(k.RestrictedPrefixes) > 0 {
			top = append(top, k)
		}
	}
	return top
}

func prefixUsageToProto(r usage.Row) *metastorepb.PrefixUsage {
	return &metastorepb.PrefixUsage{
		Prefix: usage.Printable(r.Prefix), Remainder: r.IsRemainder,
		Keys: r.Keys, LiveBytes: r.LiveBytes, HistoryBytes: r.HistoryBytes,
	}
}

func keyUsageToProto(keys []usage.Key) (all []*metastorepb.KeyUsage) {
	for _, k := range keys {
		all = append(all, &metastorepb.KeyUsage{
			Key: k.Name(), LiveBytes: k.LiveBytes, HistoryBytes: k.HistoryBytes, Revisions: k.Revisions,
		})
	}
	return all
}
