// Package logging sets up logging for the metastore command, following etcd's logging flags and log format.
//
// The server logs through log/slog and etcd's libraries log through zap; both write to the same zap core. A
// blocked log output must never stall the server, so each output has a bounded queue. When the queue is full,
// lines are dropped, and a later line reports how many. Lines are written whole or not at all, so that the
// output remains parseable.
package logging
