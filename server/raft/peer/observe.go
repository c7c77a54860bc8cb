package peer

import (
	"bufio"
	"time"
)

// Observer is told what passes between this member and its peers.
type Observer interface {
	// Peer returns the observer for a peer. It may be called several times, and
	// concurrently.
	Peer(id uint64) PeerObserver
}

// PeerObserver is told what passes between this member and one peer. Its methods run
// concurrently, and must not block: the goroutines that send and receive wait for them.
type PeerObserver interface {
	// Connected: the connection for messages to the peer was made, or lost.
	Connected(now bool)
	// Sent and Received count bytes of messages. After an error, a message was dropped or
	// a connection failed.
	Sent(sizeBytes int, err error)
	Received(sizeBytes int, err error)
	// RoundTrip is the network's round-trip time to the peer.
	RoundTrip(took time.Duration)
	// SendsSnapshot and ReceivesSnapshot are called when a snapshot begins. The functions
	// that they return are called when it ends.
	SendsSnapshot() (ended func(error))
	ReceivesSnapshot() (ended func(error))
}

type unobserved struct{}

func (unobserved) Peer(uint64) PeerObserver      { return unobserved{} }
func (unobserved) Connected(bool)                {}
func (unobserved) Sent(int, error)               {}
func (unobserved) Received(int, error)           {}
func (unobserved) RoundTrip(time.Duration)       {}
func (unobserved) SendsSnapshot() func(error)    { return func(error) {} }
func (unobserved) ReceivesSnapshot() func(error) { return func(error) {} }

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
