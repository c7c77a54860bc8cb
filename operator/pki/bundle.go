package pki

import "bytes"

// Intersection returns the certificates of a bundle that the other bundle has too, in their order.
func Intersection(bundle, other []byte) []byte { return subtract(bundle, subtract(bundle, other)) }

// Truncate drops certificates from the end of a bundle until it has at most maxBytes.
func Truncate(bundle []byte, maxBytes int) []byte {
	for len(bundle) > maxBytes {
		bundle = bundle[:max(bytes.LastIndex(bundle, []byte("-----BEGIN")), 0)]
	}
	return bundle
}
