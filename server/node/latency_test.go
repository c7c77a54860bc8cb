package node

import (
	"net"
	"net/url"
	"sync"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/prereq"
)

// delayProxy forwards connections to a host and delays all data in both directions.
func delayProxy(t *testing.T, host string, delay time.Duration) url.URL {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	forward := func(to, from net.Conn) {
		defer to.Close()
		defer from.Close()
		for b := make([]byte, 1<<20); ; {
			n, err := from.Read(b)
			time.Sleep(delay)
			if _, err2 := to.Write(b[:n]); err != nil || err2 != nil {
				return
			}
		}
	}
	running.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", host)
			if err != nil {
				_ = near.Close()
				continue
			}
			running.Go(func() { forward(far, near) })
			running.Go(func() { forward(near, far) })
		}
	})
	t.Cleanup(func() { _ = l.Close(); running.Wait() })
	return url.URL{Scheme: "http", Host: l.Addr().String()}
}

// The last member of a new cluster starts after the others have elected a leader. It is admitted even if the
// round-trip time between members exceeds 200 ms.
func TestSoakLateFirstStartWithHighLatency(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	configs := threeConfigs(t)
	initial := ""
	for i := range configs {
		c := &configs[i]
		c.HeartbeatIntervalMillis, c.ElectionTimeoutMillis = 250, 1500
		c.AdvertisePeerURLs = []url.URL{delayProxy(t, c.ListenPeerURLs[0].Host, 110*time.Millisecond)}
		initial += "," + c.Name + "=" + c.AdvertisePeerURLs[0].String()
	}
	for i := range configs {
		configs[i].InitialCluster = initial[1:]
	}
	startReady(t, configs[:2]...)
	startReady(t, configs[2])
}
