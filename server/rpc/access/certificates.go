package access

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"maps"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var (
	errNoClientCertificate = status.Error(codes.Unauthenticated, "this keyspace requires TLS and a client certificate signed by its own CA")
	// ErrReconnectRequired means that the connection's certificate is no longer trusted, but the client may be
	// accepted if it reconnects with its current certificate.
	ErrReconnectRequired = status.Error(codes.Unavailable,
		"the keyspace's client CAs have changed since this connection was established; reconnect")
)

// CATracker records which client CAs have been configured on keyspaces. A TLS handshake verifies a client
// against either a keyspace's CA bundle or the member's, and later certificate checks use the record to tell
// which one it was.
type CATracker struct {
	// isInMemberCABundle reports whether a CA is in the member's client CA bundle. If the function is nil,
	// the bundle is treated as empty.
	isInMemberCABundle func(*x509.Certificate) bool
	// rawKeyspaceCACerts holds the DER encoding of every CA that any keyspace has ever used for a handshake. The map
	// is copy-on-write, and nil if there is no such CA.
	rawKeyspaceCACerts atomic.Pointer[map[string]bool]
}

// NewCATracker returns a tracker that has seen no keyspace CAs yet. isTrusted reports whether a CA is in the
// member's client CA bundle. If isTrusted is nil, the bundle is treated as empty.
func NewCATracker(isTrusted func(*x509.Certificate) bool) *CATracker {
	return &CATracker{isInMemberCABundle: isTrusted}
}

// recordKeyspaceCAs records that the DER-encoded CAs belong to a keyspace. It must be called before they are
// used in a TLS handshake.
func (a *CATracker) recordKeyspaceCAs(cas map[string]bool) {
	for !a.hasRecordedAllCAs(cas) {
		old := a.rawKeyspaceCACerts.Load()
		all := maps.Clone(cas)
		if old != nil {
			maps.Copy(all, *old)
		}
		a.rawKeyspaceCACerts.CompareAndSwap(old, &all)
	}
}

func (a *CATracker) hasRecordedAllCAs(cas map[string]bool) bool {
	known := a.rawKeyspaceCACerts.Load()
	for ca := range cas {
		if known == nil || !(*known)[ca] {
			return false
		}
	}
	return true
}

// ClientCAs returns the CA pool for TLS handshakes with this keyspace, or nil if the member's own bundle
// applies.
func (r *Policy) ClientCAs() *x509.CertPool {
	if r.rawClientCACerts != nil {
		r.caTracker.recordKeyspaceCAs(r.rawClientCACerts)
	}
	return r.clientCAPool
}

// CheckClientCertificate checks the client certificate of a connection. s is nil for a plaintext connection. The
// error is ErrReconnectRequired if a new connection could be accepted.
func (r *Policy) CheckClientCertificate(s *tls.ConnectionState) error {
	switch {
	case s == nil && r.rawClientCACerts != nil:
		return errNoClientCertificate
	case s == nil, r.rawClientCACerts == nil && len(s.VerifiedChains) == 0:
		return nil
	}
	for _, chain := range s.VerifiedChains {
		root := chain[len(chain)-1]
		trustedByMember := r.rawClientCACerts == nil && r.isInMemberBundle(root)
		if r.rawClientCACerts[string(root.Raw)] || trustedByMember {
			return nil
		}
	}
	return ErrReconnectRequired
}

// isInMemberBundle reports whether root, the CA that verified a client in the TLS handshake, is in the
// member's client CA bundle rather than only in a keyspace's. If no keyspace has ever used root, the
// handshake must have used the member's bundle. Otherwise that bundle is searched, because both bundles may
// contain the same CA.
func (r *Policy) isInMemberBundle(root *x509.Certificate) bool {
	if known := r.caTracker.rawKeyspaceCACerts.Load(); known == nil || !(*known)[string(root.Raw)] {
		return true
	}
	if v := r.cachedMemberCACert.Load(); v != nil && *v == string(root.Raw) {
		return true
	}
	if r.caTracker.isInMemberCABundle == nil || !r.caTracker.isInMemberCABundle(root) {
		return false
	}
	raw := string(root.Raw)
	r.cachedMemberCACert.Store(&raw)
	return true
}

// ParseCertificates parses PEM-encoded certificates, ignoring any text around them.
func ParseCertificates(text []byte) (certs []*x509.Certificate, err error) {
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			return certs, nil
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		certs = append(certs, c)
	}
}
