// Package freeport finds ports for servers that tests and tools start, if the server
// cannot choose its own.
package freeport

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// The ports are below those that systems use for outgoing connections (32768 and up on
// Linux), so that no connection of another process can take one.
const (
	first = 11_000
	last  = 29_999
)

var (
	mu sync.Mutex
	// reserved keeps the UDP port with the same number open for each returned port, until
	// this process ends. Other processes see the reservation by it.
	reserved []net.PacketConn
)

// On returns an address of host, such as "127.0.0.1:12345", on which nobody listens. No
// other call, in any process, returns the same one while this process runs: a server
// may stop and start again there.
func On(host string) string {
	for range 1000 {
		address := net.JoinHostPort(host, fmt.Sprint(first+rand.IntN(last-first+1)))
		r, err := net.ListenPacket("udp", address)
		if err != nil {
			continue
		}
		l, err := net.Listen("tcp", address)
		if err != nil {
			_ = r.Close() // it was never used
			continue
		}
		_ = l.Close() // only its address was needed
		mu.Lock()
		defer mu.Unlock()
		reserved = append(reserved, r)
		return address
	}
	panic("no port of " + host + " is free")
}
