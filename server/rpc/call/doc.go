// Package call holds the state of one RPC, which packages dispatch, limits, service and recorder share through its
// context.
//
// Small KV requests start inline, on the goroutine that reads the connection, and leave it only if they have to block
// (inline.go). A handler does not need to know: it calls SuspendIfInline before it blocks.
package call
