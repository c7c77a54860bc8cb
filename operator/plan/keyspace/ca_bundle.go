package keyspace

import (
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/pki"
)

const (
	// maxCABundleBytes is the members' limit for the client CAs of a keyspace.
	maxCABundleBytes = member.MaxClientCABytes
	// maxCACertBytes limits the current and the next CA, which a tenant can replace in its Secret. Both
	// always fit into a bundle.
	maxCACertBytes = maxCABundleBytes / 4
)

// ClientCABundle returns the bundle that the members should trust, given the one that they currently trust.
// tooLarge is true if some of the Secret's CAs were left out.
//
// If the Secret's bundle is oversized, the only new CAs that the members get are the current and the next
// one, so rotation continues. CAs that they already trust are kept as long as the Secret contains them.
func (a Credentials) ClientCABundle(current []byte) (bundle []byte, tooLarge bool) {
	if len(a.TrustedCAs) <= maxCABundleBytes {
		return a.TrustedCAs, false
	}
	bundle = pki.MergeBundles(a.SigningCA.Cert, a.NextSigningCA.Cert, pki.IntersectBundles(a.TrustedCAs, current))
	if len(current) <= maxCABundleBytes { // otherwise the keyspace predates the limit, and is exempt
		bundle = pki.TruncateBundle(bundle, maxCABundleBytes)
	}
	return bundle, len(bundle) < len(a.TrustedCAs)
}
