package system

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/test/system/member"
)

// packetNetwork forwards IP packets between members, each of which has its own network namespace. It can
// therefore drop, delay, duplicate and reorder individual packets, which the kernel's TCP has to handle.
// Clients use Unix sockets, which work across namespaces.
type packetNetwork struct {
	*fault.Links
	// tunnels has each member's TUN device, by member index. It is the only route out of the namespace.
	tunnels []*os.File
}

const (
	packetBytes = 1500
	// peerPort is the port of each member in its own namespace.
	peerPort = 2380
)

// namespaces counts the network namespaces that this process has created.
var namespaces atomic.Int64

// connectByPackets routes the peer traffic of a new cluster through a packetNetwork. It skips the test if it
// lacks the privileges.
func connectByPackets(t *testing.T, members []*member.Member) *fault.Links {
	t.Helper()
	needRoot(t, "ip")
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		t.Skipf("no tunnels: %v", err)
	}
	p := &packetNetwork{Links: fault.NewLinks()}
	sockets, err := os.MkdirTemp("", "metastore") // Unix socket paths must be short.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(sockets) })
	for i, m := range members {
		m.Netns = fmt.Sprintf("metastore-test-%d-%d", os.Getpid(), namespaces.Add(1))
		p.tunnels = append(p.tunnels, newTunnel(t, m, i))
		m.ClientAddr = fmt.Sprintf("unix://%s/m%d", sockets, i)
		m.PeerAddr = fmt.Sprintf("%s:%d", tunnelAddress(i), peerPort)
		m.AdvertisedAddr = m.PeerAddr
		t.Cleanup(m.Kill) // Kill the member before its namespace is deleted.
	}
	member.SetInitialCluster(members)
	p.serve(t)
	return p.Links
}

func tunnelAddress(index int) string { return fmt.Sprintf("10.0.0.%d", index+1) }

// newTunnel creates a network namespace whose only route is a TUN device that this process reads.
func newTunnel(t *testing.T, m *member.Member, index int) *os.File {
	t.Helper()
	mustRun(t, "ip", "netns", "add", m.Netns)
	t.Cleanup(func() { mustRun(t, "ip", "netns", "del", m.Netns) })
	opened := make(chan any, 1)
	go func() {
		// The namespace is a property of the thread, which exits with this goroutine.
		runtime.LockOSThread()
		f, err := openTunnel("/run/netns/" + m.Netns)
		if err != nil {
			opened <- err
		} else {
			opened <- f
		}
	}()
	f, ok := (<-opened).(*os.File)
	if !ok {
		t.Fatal("no tunnel")
	}
	for _, args := range [][]string{
		{"link", "set", "lo", "up"},
		{"address", "add", tunnelAddress(index) + "/24", "dev", "peers"},
		{"link", "set", "peers", "mtu", fmt.Sprint(packetBytes), "up"},
	} {
		mustRun(t, append([]string{"ip", "-n", m.Netns}, args...)...)
	}
	return f
}

// openTunnel moves the current thread into a namespace, and creates a TUN device there.
func openTunnel(netns string) (*os.File, error) {
	ns, err := os.Open(netns)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, fmt.Errorf("enter %s: %w", netns, err)
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq("peers")
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, fmt.Errorf("make a tunnel: %w", err)
	}
	return os.NewFile(uintptr(fd), "tunnel"), nil
}

// serve forwards packets until the test ends.
func (p *packetNetwork) serve(t *testing.T) {
	var running sync.WaitGroup
	for from, tunnel := range p.tunnels {
		running.Go(func() {
			for {
				b := make([]byte, packetBytes)
				n, err := tunnel.Read(b)
				if err != nil {
					return // The test has ended.
				}
				p.forward(from, b[:n])
			}
		})
	}
	t.Cleanup(func() {
		for _, tunnel := range p.tunnels {
			_ = tunnel.Close()
		}
		running.Wait()
	})
}

// forward forwards one packet, subject to the faults of its link.
func (p *packetNetwork) forward(from int, b []byte) {
	if len(b) < 20 || b[0]>>4 != 4 {
		return // not IPv4
	}
	to := int(b[19]) - 1 // the last byte of the destination address
	if to < 0 || to >= len(p.tunnels) || to == from {
		return
	}
	l, _ := p.Between(from, to)
	if l.Cut || rand.Float64() < l.DropRate {
		return
	}
	p.deliver(to, b, l)
	if rand.Float64() < l.DuplicateRate {
		p.deliver(to, b, l)
	}
}

func (p *packetNetwork) deliver(to int, b []byte, l fault.Link) {
	d := l.Latency()
	if rand.Float64() < l.ReorderRate {
		d += fault.ReorderDelay
	}
	// If the kernel rejects a packet, it is simply lost.
	if d == 0 {
		_, _ = p.tunnels[to].Write(b)
		return
	}
	time.AfterFunc(d, func() { _, _ = p.tunnels[to].Write(b) })
}
