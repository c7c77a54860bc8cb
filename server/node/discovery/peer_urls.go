package discovery

import (
	"context"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"time"
)

// lookupTimeout limits the DNS lookups for one comparison. The name of a member that is down may not resolve.
const lookupTimeout = 2 * time.Second

// IsSameURL reports whether two peer URLs name the same listener, however they spell its host: an IPv6 address has
// several forms, and a name stands for its addresses.
func IsSameURL(ctx context.Context, a, b string) bool {
	if a == b {
		return true
	}
	x, errX := url.Parse(a)
	y, errY := url.Parse(b)
	if errX != nil || errY != nil || x.Scheme != y.Scheme || x.Port() != y.Port() {
		return false
	}
	if x.Scheme != "http" && x.Scheme != "https" {
		return false // The host of a Unix socket URL is a file name.
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses := addressesOf(ctx, x.Hostname())
	return slices.ContainsFunc(addressesOf(ctx, y.Hostname()), func(a netip.Addr) bool { return slices.Contains(addresses, a) })
}

// areSameURLs reports whether each URL of one list is the same as a URL of the other.
func areSameURLs(ctx context.Context, a, b []string) bool {
	unmatched := slices.Clone(b)
	for _, u := range a {
		i := slices.IndexFunc(unmatched, func(other string) bool { return IsSameURL(ctx, u, other) })
		if i < 0 {
			return false
		}
		unmatched = slices.Delete(unmatched, i, i+1)
	}
	return len(unmatched) == 0
}

// addressesOf returns nil if the lookup fails. The callers then try again.
func addressesOf(ctx context.Context, host string) []netip.Addr {
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, a := range addresses {
		addresses[i] = a.Unmap()
	}
	return addresses
}
