package dashboard

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

const (
	// A usage report is reused for minUsageInterval, or for usageRestFactor times as long as it took, so that an open
	// page costs a member at most 2 % of a CPU.
	minUsageInterval = 10 * time.Second
	usageRestFactor  = 50
	usageTimeout     = 20 * time.Second
)

// usageView is the page's section on what takes the space. It has no keys, because the page needs no credentials.
type usageView struct {
	Summary      string
	Restrictions []string
	Prefixes     []prefixRow
}

type prefixRow struct{ Prefix, Share, Keys, Live, History string }

// usageFetcher requests usage reports in the background, so that the page does not wait for a scan.
type usageFetcher struct {
	wg sync.WaitGroup
	// mu guards the fields below. cancel is nil unless a request is running.
	mu        sync.Mutex
	cancel    context.CancelFunc
	last      *usageView
	refreshAt time.Time
}

// viewAndRefresh returns the latest report, or nil, and requests the next one if it is due.
func (f *usageFetcher) viewAndRefresh(source *memberStatus) *usageView {
	if source == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if start := time.Now(); f.cancel == nil && start.After(f.refreshAt) {
		ctx, cancel := context.WithTimeout(context.Background(), usageTimeout)
		f.cancel = cancel
		f.wg.Go(func() {
			defer cancel()
			view := fetchUsage(ctx, source.conn)
			f.mu.Lock()
			defer f.mu.Unlock()
			f.cancel = nil
			f.last = view
			f.refreshAt = start.Add(max(minUsageInterval, usageRestFactor*time.Since(start)))
		})
	}
	return f.last
}

// close cancels a running request and waits for it.
func (f *usageFetcher) close() {
	f.mu.Lock()
	if f.cancel != nil {
		f.cancel()
	}
	f.mu.Unlock()
	f.wg.Wait()
}

func fetchUsage(ctx context.Context, conn *grpc.ClientConn) *usageView {
	r, err := metastorepb.NewUsageClient(conn).Get(ctx, &metastorepb.UsageRequest{})
	switch {
	case status.Code(err) == codes.Unimplemented: // etcd and older versions
		return nil
	case err != nil:
		return &usageView{Summary: "Cannot get the usage: " + describeError(err)}
	}
	return newUsageView(r, time.Now())
}

func newUsageView(r *metastorepb.UsageResponse, now time.Time) *usageView {
	v := &usageView{Summary: fmt.Sprintf("Keyspace %s at %s UTC, uncompressed.", r.Keyspace,
		now.UTC().Format(time.DateTime))}
	if r.Partial {
		v.Summary += " Only the keys that the dashboard's user may read are counted."
	}
	addRestrictions := func(keyspace string, prefixes []string) {
		for _, p := range prefixes {
			v.Restrictions = append(v.Restrictions, fmt.Sprintf(
				"Quota protection refuses new keys and growth in keyspace %s under %s", keyspace, metastorepb.PrefixLabel(p)))
		}
	}
	addRestrictions(r.Keyspace, r.RestrictedPrefixes)
	for _, k := range r.Keyspaces {
		if k.Name != r.Keyspace {
			addRestrictions(k.Name, k.RestrictedPrefixes)
		}
	}
	for _, p := range r.Prefixes {
		v.Prefixes = append(v.Prefixes, prefixRow{
			Prefix: p.Label(), Share: fmt.Sprintf("%.1f %%", 100*float64(p.Bytes())/float64(max(r.Total.Bytes(), 1))),
			Keys: humanize.Comma(p.Keys), Live: formatSize(p.LiveBytes), History: formatSize(p.HistoryBytes),
		})
	}
	return v
}
