package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// UsageReader reports what takes the space of a keyspace. It is safe for concurrent use.
type UsageReader interface {
	// Usage makes one member scan the key index of a keyspace, or of the default keyspace if name is empty. The
	// result is empty if the member's version cannot do that; such a version has no quota protection either.
	Usage(ctx context.Context, endpoints []string, name string) (Usage, error)
}

// Usage summarizes what takes the space of a keyspace. Its prefixes are printable, quoted, and all of that keyspace.
type Usage struct {
	// IsProtected is true if quota protection is enabled for the keyspace's quota.
	IsProtected bool
	// LiveBytes estimates how much of the quota a compaction of this keyspace would leave in use.
	LiveBytes int64
	// LargestPrefix is empty if the keyspace is empty, or if its keys share no prefix.
	LargestPrefix string
	// RestrictedPrefixes are those under which quota protection refuses new keys and growth.
	RestrictedPrefixes []string
	// LargestTenant is the name of the largest keyspace, unless that is the default keyspace. It and
	// RestrictedTenants, the other keyspaces with a restricted prefix, are set only for the default keyspace.
	LargestTenant     string
	RestrictedTenants []string
}

// Usage implements UsageReader.
func (e *EtcdClient) Usage(ctx context.Context, endpoints []string, name string) (out Usage, err error) {
	err = e.callAsAdmin(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		if name != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, metastorepb.KeyspaceHeader, name)
		}
		r, err := metastorepb.NewUsageClient(c).Get(ctx, &metastorepb.UsageRequest{})
		if err == nil && r.Keyspace != cmp.Or(name, "default") {
			return fmt.Errorf("the member has responded for keyspace %s", r.Keyspace)
		}
		out = summarizeUsage(r)
		return err
	})
	if err != nil && !errors.Is(err, ErrKeyspacesUnsupported) {
		return Usage{}, fmt.Errorf("get the usage of keyspace %s: %w", cmp.Or(name, "default"), err)
	}
	return out, nil
}

func summarizeUsage(r *metastorepb.UsageResponse) Usage {
	u := Usage{IsProtected: r.GetQuotaProtection()}
	if all := r.GetPrefixes(); len(all) > 0 && all[0].Prefix != "" {
		u.LargestPrefix = quotePrefix(all[0].Prefix)
	}
	for _, p := range r.GetRestrictedPrefixes() {
		u.RestrictedPrefixes = append(u.RestrictedPrefixes, quotePrefix(p))
	}
	history := r.GetTotal().GetHistoryBytes()
	total := r.GetTotal().GetLiveBytes() + history
	largest := total
	for _, k := range r.GetKeyspaces() {
		if k.Name == r.Keyspace {
			continue
		}
		if total += k.SizeBytes; k.SizeBytes > largest {
			largest = k.SizeBytes
			u.LargestTenant = k.Name
		}
		if len(k.RestrictedPrefixes) > 0 {
			u.RestrictedTenants = append(u.RestrictedTenants, k.Name)
		}
	}
	if total > 0 { // the rows are uncompressed, but the quota applies to the engine's size
		u.LiveBytes = int64(float64(r.SizeBytes) * float64(total-history) / float64(total))
	}
	slices.Sort(u.RestrictedPrefixes)
	slices.Sort(u.RestrictedTenants)
	return u
}

// quotePrefix quotes a prefix, which the member has escaped, and limits its length.
func quotePrefix(escaped string) string {
	const maxRunes = 128
	if runes := []rune(escaped); len(runes) > maxRunes {
		escaped = string(runes[:maxRunes]) + "..."
	}
	return `"` + escaped + `"`
}

// DescribeLargest returns a clause that names what takes the most space, to be appended to a message, or "".
func (u Usage) DescribeLargest() string {
	switch {
	case u.LargestTenant != "":
		return "; the largest keyspace is " + u.LargestTenant
	case u.LargestPrefix != "":
		return "; the largest prefix is " + u.LargestPrefix
	}
	return ""
}
