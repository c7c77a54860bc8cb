// Package pace throttles background work in favor of client requests. Examples are streaming a snapshot to a
// client, and replaying history for a watcher that is far behind. While requests are being served, such work
// gets only a fraction of one CPU. Otherwise it runs at full speed.
//
// Any package may use it. It imports no other server package and starts no goroutines.
package pace
