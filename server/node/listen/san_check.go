package listen

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

const (
	// dnsLookupTimeout is the total timeout for the DNS lookups that verify one connection's certificate. It
	// is long because, in each lookup, Go waits 5 seconds for an unresponsive name server before it tries the
	// next one.
	dnsLookupTimeout = 30 * time.Second
	// sanCacheTTL is how long to cache that a certificate's subject alternative names (SANs) match a remote
	// address.
	sanCacheTTL = time.Minute
)

// sanVerificationCache records which certificates were found valid for which remote address, and when each result
// expires. If DNS is slow, a client may disconnect before the check completes; its next connection then uses
// the cached result.
type sanVerificationCache struct {
	mu                  sync.Mutex
	expiryByCertAndHost map[sanCacheKey]time.Time
}

type sanCacheKey struct{ certificate, host string }

func (o *sanVerificationCache) verifySANCached(ctx context.Context, cert *x509.Certificate, host string) error {
	key := sanCacheKey{string(cert.Raw), host}
	o.mu.Lock()
	cached := time.Now().Before(o.expiryByCertAndHost[key])
	o.mu.Unlock()
	if cached {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dnsLookupTimeout)
	defer cancel()
	if err := verifySAN(ctx, cert, host); err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(o.expiryByCertAndHost, func(_ sanCacheKey, until time.Time) bool { return now.After(until) })
	o.expiryByCertAndHost[key] = now.Add(sanCacheTTL)
	return nil
}

// newSANVerifier returns a function that verifies that a client certificate is valid for the connection's
// remote address, as etcd does for peers. It returns nil if this check is disabled.
func newSANVerifier(info *transport.TLSInfo) func(context.Context, *tls.Conn) error {
	if info.SkipClientSANVerify {
		return nil
	}
	cache := sanVerificationCache{expiryByCertAndHost: map[sanCacheKey]time.Time{}}
	return func(ctx context.Context, conn *tls.Conn) error {
		certs := conn.ConnectionState().PeerCertificates
		if len(certs) == 0 {
			return nil
		}
		if hasSANs := len(certs[0].IPAddresses) > 0 || len(certs[0].DNSNames) > 0; !hasSANs {
			return nil
		}
		host, _, err := net.SplitHostPort(conn.RemoteAddr().String())
		if err != nil {
			return err
		}
		return cache.verifySANCached(ctx, certs[0], host)
	}
}

// verifySAN verifies that the certificate's subject alternative names include the IP address host, or a DNS
// name that belongs to that address.
func verifySAN(ctx context.Context, cert *x509.Certificate, host string) error {
	var err error
	if len(cert.IPAddresses) > 0 {
		if err = cert.VerifyHostname(host); err == nil {
			return nil
		}
	}
	if len(cert.DNSNames) == 0 {
		return err
	}
	ok, err := matchesDNSName(ctx, host, cert.DNSNames)
	if ok {
		return nil
	}
	return errors.Join(fmt.Errorf("tls: %q does not match any of DNSNames %q", host, cert.DNSNames), err)
}

// matchesDNSName reports whether one of dnsNames belongs to an address. It tries a reverse lookup of the
// address first, and then forward lookups of dnsNames. As in etcd, a leading "*." matches any prefix.
func matchesDNSName(ctx context.Context, host string, dnsNames []string) (bool, error) {
	names, err := net.DefaultResolver.LookupAddr(ctx, host)
	for _, name := range names {
		name = strings.TrimSuffix(name, ".")
		for _, dns := range dnsNames {
			rest, wild := strings.CutPrefix(dns, "*")
			matchesWildcard := wild && strings.HasPrefix(rest, ".") && strings.HasSuffix(name, rest)
			if dns == name || matchesWildcard {
				return true, nil
			}
		}
	}
	for _, dns := range dnsNames {
		if strings.HasPrefix(dns, "*.") {
			continue
		}
		addresses, lookupErr := net.DefaultResolver.LookupHost(ctx, dns)
		if lookupErr != nil {
			err = lookupErr
		}
		if slices.Contains(addresses, host) {
			return true, nil
		}
	}
	return false, err
}
