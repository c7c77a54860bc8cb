// Package watch delivers the events of committed revisions to watchers. The Raft driver publishes events to a
// Hub, and package service opens one Stream per client. The package does not depend on gRPC.
//
// A watcher receives every matching event from its start revision onward exactly once and in order, and no
// revision is split across responses, until the watcher is canceled or its next revision is compacted. The
// publisher never blocks on a watcher.
//
// As in etcd, a watcher is synced or unsynced. A synced watcher is in the hub's index, and Publish adds its
// events to its stream's outbox, the queue of unsent responses. If the outbox is full, the watcher leaves the
// index and becomes unsynced: its stream then replays history, starting at the first revision that did not
// fit. Near the end of the replay, Publish buffers the watcher's new events in a liveEventBuffer. Once the
// replay reaches that buffer, the watcher is synced again. That transition happens under the lock that
// Publish holds, so no revision is lost or sent twice. A large delete is published without its events, so the
// watchers of its keys also become unsynced.
//
// Only a few streams read history concurrently (Options.MaxHistoryReaders). A replay that is far behind also
// pauses in favor of requests, but only while it is gaining on the writers.
//
// Revisions that are committed together are published as one batch. All events queued in an outbox for one
// watcher are sent as one response, so a slow client gets fewer and larger responses. Watchers that receive
// the same events share them and their encoding.
package watch
