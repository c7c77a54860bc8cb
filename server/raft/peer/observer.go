package peer

import (
	"bufio"
	"time"
)

// Observer receives the transport's events, for metrics.
type Observer interface {
	// Peer returns the observer for a peer. It may be called repeatedly and concurrently.
	Peer(id uint64) PeerObserver
}

// PeerObserver receives the events of the traffic with one peer. Its methods are called concurrently from the
// goroutines that send and receive, and must not block.
type PeerObserver interface {
	// Connected is called when the stream connection to the peer is established or lost.
	Connected(connected bool)
	// ObserveSend and ObserveReceive report the bytes of Raft messages. An error means that a message was
	// dropped or a connection failed.
	Sent(sizeBytes int, err error)
	Received(sizeBytes int, err error)
	// RoundTrip reports the network round-trip time to the peer.
	RoundTrip(took time.Duration)
	// SnapshotSendStarted and SnapshotReceiveStarted are called when a snapshot transfer starts. The returned
	// function is called when it finishes.
	SnapshotSendStarted() (finished func(error))
	SnapshotReceiveStarted() (finished func(error))
}

type nopObserver struct{}

func (nopObserver) Peer(uint64) PeerObserver            { return nopObserver{} }
func (nopObserver) Connected(bool)                      {}
func (nopObserver) Sent(int, error)                     {}
func (nopObserver) Received(int, error)                 {}
func (nopObserver) RoundTrip(time.Duration)             {}
func (nopObserver) SnapshotSendStarted() func(error)    { return func(error) {} }
func (nopObserver) SnapshotReceiveStarted() func(error) { return func(error) {} }

// countingReader counts the bytes that are read.
type countingReader struct {
	r *bufio.Reader
	n int
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += n
	return n, err
}
