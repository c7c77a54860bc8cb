package keyspace

import (
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/pki"
)

const (
	// maxCABundleBytes is the members' limit for the client CAs of a keyspace.
	maxBundleBytes = member.MaxClientCABytes
	// maxCACertBytes limits the current and the next CA, which a tenant can replace in its Secret. Both
	// always fit into a bundle.
	maxCABytes = maxBundleBytes / 4
)

// ClientCABundle returns the bundle that the members should trust, given the one that they currently trust.
// tooLarge is true if some of the Secret's CAs were left out.
//
// If the Secret's bundle is oversized, the only new CAs that the members get are the current and the next
// one, so rotation continues. CAs that they already trust are kept as long as the Secret contains them.
func (a Credentials) ClientCA(current []byte) (bundle []byte, tooLarge bool) {
	if len(a.TrustedCAs) <= maxBundleBytes {
		return a.TrustedCAs, false
	}
	bundle = pki.Bundle(a.CA.Cert, a.NextCA.Cert, pki.Intersection(a.TrustedCAs, current))
	if len(current) <= maxBundleBytes { // otherwise the keyspace predates the limit, and is exempt
		bundle = pki.Truncate(bundle, maxBundleBytes)
	}
	return bundle, len(bundle) < len(a.TrustedCAs)
}
