package peer

import (
	"bufio"
	"time"
)

// Observer receives the transport's events, for metrics.
type Observer interface {
	// ForPeer returns the observer for a peer. It may be called repeatedly and concurrently.
	ForPeer(id uint64) PeerObserver
}

// PeerObserver receives the events of the traffic with one peer. Its methods are called concurrently from the
// goroutines that send and receive, and must not block.
type PeerObserver interface {
	// SetConnected is called when the stream connection to the peer is established or lost.
	SetConnected(connected bool)
	// ObserveSend and ObserveReceive report the bytes of Raft messages. An error means that a message was
	// dropped or a connection failed.
	ObserveSend(sizeBytes int, err error)
	ObserveReceive(sizeBytes int, err error)
	// ObserveRoundTripTime reports the network round-trip time to the peer.
	ObserveRoundTripTime(took time.Duration)
	// SnapshotSendStarted and SnapshotReceiveStarted are called when a snapshot transfer starts. The returned
	// function is called when it finishes.
	SnapshotSendStarted() (finished func(error))
	SnapshotReceiveStarted() (finished func(error))
}

type nopObserver struct{}

func (nopObserver) ForPeer(uint64) PeerObserver         { return nopObserver{} }
func (nopObserver) SetConnected(bool)                   {}
func (nopObserver) ObserveSend(int, error)              {}
func (nopObserver) ObserveReceive(int, error)           {}
func (nopObserver) ObserveRoundTripTime(time.Duration)  {}
func (nopObserver) SnapshotSendStarted() func(error)    { return func(error) {} }
func (nopObserver) SnapshotReceiveStarted() func(error) { return func(error) {} }

// countingReader counts the bytes that are read.
type countingReader struct {
	source    *bufio.Reader
	bytesRead int
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.source.Read(b)
	c.bytesRead += n
	return n, err
}
