// Package watch sends the events of committed revisions to watchers. host publishes
// events to a Hub, and rpc opens a Stream for each client. The package knows nothing of
// gRPC.
//
// It promises a watcher that each matching event from its start revision on arrives
// exactly once and in order, and that no revision is split, until the watcher is
// canceled or its next revision is compacted. It promises the publisher that it never
// waits for a watcher.
//
// A watcher is live or lagging. A live watcher is in the hub's index, and Publish puts
// its events into the outbox of its stream. If the outbox is full, the watcher leaves
// the index and lags: the goroutine that runs its stream replays history, from the
// first revision that did not fit. Near the end of the replay, Publish buffers the watcher's
// new events in a tail. Once the replay has reached the tail, the watcher is live again. That
// happens under the lock that Publish holds, so no revision is lost or sent twice. A large
// delete is published without its events, so the watchers of its keys lag, too.
//
// Only a few streams read history at a time (Options.Readers). A replay that is far behind
// also pauses in favor of requests, but only while it gains on the writers.
//
// Revisions that are committed together are published together, as a run. All events
// that wait in an outbox for one watcher are sent as one response, so that a client
// that is behind gets fewer and larger responses. Watchers with the same events share
// them and their encoding.
package watch
