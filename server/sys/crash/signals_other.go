//go:build !linux || !cgo

package crash

func limitTraceback() {}
