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
	errNoCertificate = status.Error(codes.Unauthenticated, "this keyspace is for clients with a certificate of its own authority, over TLS")
	// ErrStale says that the client may be let in over a new connection, with its newest certificate.
	ErrStale = status.Error(codes.Unavailable, "the keyspace takes other client certificates than when this connection was made: connect again")
)

// Authorities tells apart the authorities of keyspaces and those of the members. A TLS handshake
// takes client certificates of the members' authorities, or of the keyspace's own.
type Authorities struct {
	// trusted tells whether the members take client certificates of an authority; nil: of none.
	trusted func(*x509.Certificate) bool
	// ofKeyspaces has each authority, as DER, that any keyspace has ever had in place of the members'
	// authorities. The map is immutable; nil: there is none.
	ofKeyspaces atomic.Pointer[map[string]bool]
}

// NewAuthorities returns the authorities before any keyspace has its own. trusted tells whether the
// members take client certificates of an authority; nil: of none.
func NewAuthorities(trusted func(*x509.Certificate) bool) *Authorities {
	return &Authorities{trusted: trusted}
}

// note remembers authorities of a keyspace. It has to be called before they vouch for a client.
func (a *Authorities) note(own map[string]bool) {
	for !a.knows(own) {
		old, all := a.ofKeyspaces.Load(), maps.Clone(own)
		if old != nil {
			maps.Copy(all, *old)
		}
		a.ofKeyspaces.CompareAndSwap(old, &all)
	}
}

func (a *Authorities) knows(own map[string]bool) bool {
	known := a.ofKeyspaces.Load()
	for authority := range own {
		if known == nil || !(*known)[authority] {
			return false
		}
	}
	return true
}

// ClientAuthorities returns the authorities that a TLS handshake for this keyspace has to accept;
// nil: the members' authorities.
func (r *Rules) ClientAuthorities() *x509.CertPool {
	if r.own != nil {
		r.all.note(r.own)
	}
	return r.pool
}

// CheckTLS checks the client certificate of a connection; nil: the connection has no TLS. The error
// is ErrStale if a new connection may be let in.
func (r *Rules) CheckTLS(s *tls.ConnectionState) error {
	switch {
	case s == nil && r.own != nil:
		return errNoCertificate
	case s == nil, r.own == nil && len(s.VerifiedChains) == 0:
		return nil
	}
	for _, chain := range s.VerifiedChains {
		root := chain[len(chain)-1]
		if r.own[string(root.Raw)] || r.own == nil && r.isMembers(root) {
			return nil
		}
	}
	return ErrStale
}

// isMembers tells whether an authority belongs to the members. If no keyspace has ever had it, it
// must be theirs, because the client has passed the TLS handshake with it. An authority can also
// belong to both.
func (r *Rules) isMembers(root *x509.Certificate) bool {
	if known := r.all.ofKeyspaces.Load(); known == nil || !(*known)[string(root.Raw)] {
		return true
	}
	if v := r.vouched.Load(); v != nil && *v == string(root.Raw) {
		return true
	}
	if r.all.trusted == nil || !r.all.trusted(root) {
		return false
	}
	raw := string(root.Raw)
	r.vouched.Store(&raw)
	return true
}

// ParseCertificates reads certificates in PEM. Text around them is ignored.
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
