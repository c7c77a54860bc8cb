package pki

import "bytes"

// IntersectBundles returns the certificates that are in both PEM bundles, in the order of the first bundle.
func IntersectBundles(bundle, other []byte) []byte {
	return subtractBundle(bundle, subtractBundle(bundle, other))
}

// TruncateBundle drops certificates from the end of a bundle until it has at most maxBytes.
func TruncateBundle(bundle []byte, maxBytes int) []byte {
	for len(bundle) > maxBytes {
		bundle = bundle[:max(bytes.LastIndex(bundle, []byte("-----BEGIN")), 0)]
	}
	return bundle
}
