package keyspace

import (
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/pki"
)

const (
	// maxCABundleBytes is the largest client CA bundle that the members accept for a keyspace.
	maxCABundleBytes = member.MaxClientCABytes
	// maxCACertBytes limits the size of the current CA certificate and of its successor, which a tenant can
	// replace in the keyspace's Secret. The limit ensures that both always fit into a CA bundle.
	maxCACertBytes = maxCABundleBytes / 4
)

// ClientCABundle returns the client CA bundle that the members should trust for the keyspace, given the
// bundle that they currently trust. tooLarge is true if some CAs in the keyspace's Secret were left out.
//
// If the Secret's bundle exceeds the size limit, only the signing CA and its successor are added, so that CA
// rotation still works. CAs that the members already trust are kept as long as the Secret contains them.
func (a Credentials) ClientCABundle(current []byte) (bundle []byte, tooLarge bool) {
	if len(a.TrustedCAs) <= maxCABundleBytes {
		return a.TrustedCAs, false
	}
	bundle = pki.MergeBundles(a.SigningCA.Cert, a.NextSigningCA.Cert, pki.IntersectBundles(a.TrustedCAs, current))
	if len(current) <= maxCABundleBytes { // never truncate a bundle that the members accepted before the size limit was introduced
		bundle = pki.TruncateBundle(bundle, maxCABundleBytes)
	}
	return bundle, len(bundle) < len(a.TrustedCAs)
}
