// Package freeport reserves TCP ports for servers that tests and tools start, for cases where the server
// cannot listen on port 0.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// The range is below the ephemeral port range (32768 and up on Linux), so that another process's outgoing
// connection cannot take a port.
const (
	minPort = 11_000
	maxPort = 29_999
)

// closeTimeout limits AwaitClosed. If the port is still in use then, the next listener reports it.
const closeTimeout = 10 * time.Second

var (
	mu sync.Mutex
	// reserved holds a UDP socket with the same port number as each returned TCP port, until this process
	// exits. The socket marks the port as reserved for other processes that use this package.
	reserved []net.PacketConn
)

// On returns an unused TCP address on host, such as "127.0.0.1:12345". No other call, in any process, returns
// the same address while this process runs, so a server can stop and restart on it.
func On(host string) string {
	for range 1000 {
		address := net.JoinHostPort(host, fmt.Sprint(minPort+rand.IntN(maxPort-minPort+1)))
		r, err := net.ListenPacket("udp", address)
		if err != nil {
			continue
		}
		l, err := net.Listen("tcp", address)
		if err != nil {
			_ = r.Close() // the socket was never used
			continue
		}
		_ = l.Close() // the listener only checked that the port is free
		AwaitClosed(address)
		mu.Lock()
		defer mu.Unlock()
		reserved = append(reserved, r)
		return address
	}
	panic("no port on " + host + " is free")
}

// AwaitClosed waits until a listener that this process has closed is gone, or for closeTimeout. A child process that
// another goroutine is starting holds a copy of the socket between fork and exec, so the port may still be in use.
func AwaitClosed(address string) {
	for deadline := time.Now().Add(closeTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		conn, err := net.DialTimeout("tcp", address, closeTimeout)
		if err != nil {
			return
		}
		_ = conn.Close() // the connection only checked for a listener
	}
}
