// Package pace slows down work in the background, such as a snapshot for a client or
// the history for a watcher that is far behind, in favor of requests. While requests
// are served, such work takes only a share of one core. Otherwise it runs without
// pauses.
//
// Any package may use it. It imports no other package of the server and starts no
// goroutine.
package pace
