package peer

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"time"
)

// Dialer opens connections to peers.
type Dialer struct {
	// GetTLSConfig returns the TLS configuration for one connection to an https URL. It is called for each connection,
	// so that reloaded certificates and CAs take effect. If it is nil, the system defaults are used.
	GetTLSConfig func() *tls.Config
	// SourceIP is the local address of outgoing connections. If it is nil, the system chooses one.
	SourceIP net.IP
}

// tlsHandshake performs the TLS handshake with a host, and closes the connection if that fails.
func (d Dialer) tlsHandshake(ctx context.Context, conn net.Conn, host string) (net.Conn, error) {
	c := &tls.Config{}
	if d.GetTLSConfig != nil {
		c = d.GetTLSConfig()
	}
	if c.ServerName == "" {
		c.ServerName = host
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	tc := tls.Client(conn, c)
	if err := tc.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the earlier error is more useful than an error from Close
		return nil, err
	}
	return tc, nil
}

// dialURL connects to a peer URL, without TLS.
func (d Dialer) dialURL(ctx context.Context, u *url.URL) (net.Conn, error) {
	if isUnixSocketURL(u) {
		return (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "unix", u.Host+u.Path)
	}
	return d.dialTCP(ctx, net.Dialer{}, u.Host)
}

// dialTCP connects to the first address of a host that accepts. Each address gets dialTimeout. The DNS lookup
// has its own timeout, because it takes seconds if the first name server is down.
func (d Dialer) dialTCP(ctx context.Context, tcp net.Dialer, hostPort string) (net.Conn, error) {
	tcp.Timeout = dialTimeout
	if d.SourceIP != nil {
		tcp.LocalAddr = &net.TCPAddr{IP: d.SourceIP}
	}
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}
	lookup, cancel := context.WithTimeout(ctx, dnsLookupTimeout)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupHost(lookup, host)
	if err != nil {
		return nil, err
	}
	var firstErr error
	for _, a := range addresses {
		conn, err := tcp.DialContext(ctx, "tcp", net.JoinHostPort(a, port))
		if err == nil {
			return conn, nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, firstErr
}

// newStallDetectingDialFunc returns a dial function for snapshots and forwarded requests. Its connections
// fail if the peer does not respond for the duration silence, even while they are idle. This detects a peer
// whose machine has lost power, which would take minutes with the kernel's default TCP settings.
func (d Dialer) newStallDetectingDialFunc(silence time.Duration) dialFunc {
	tcp := net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: silence / 2, Interval: silence / 10, Count: 5},
		Control:         tcpUserTimeoutControl(silence),
	}
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		c, err := d.dialTCP(ctx, tcp, address)
		if err != nil {
			return nil, err
		}
		return stallTimeoutConn{c}, nil
	}
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func (d Dialer) newHTTPTransport(dial dialFunc) *http.Transport {
	return &http.Transport{
		DialContext: dial,
		DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			host, _, err := net.SplitHostPort(address)
			if err != nil {
				host = address
			}
			return d.tlsHandshake(ctx, conn, host)
		},
		MaxIdleConnsPerHost: maxIdleConnsPerPeer,
		IdleConnTimeout:     30 * time.Second,
	}
}

// httpClientForURL returns the HTTP client and base URL to use for a peer URL. It returns the shared client
// for a TCP URL, and a new client without keep-alives for a Unix socket URL.
func (d Dialer) httpClientForURL(shared *http.Client, peerURL string) (*http.Client, *url.URL, error) {
	u, err := url.Parse(peerURL)
	if err != nil {
		return nil, nil, err
	}
	if !isUnixSocketURL(u) {
		return shared, httpBaseURL(u), nil
	}
	t := d.newHTTPTransport(func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := d.dialURL(ctx, u)
		if err != nil {
			return nil, err
		}
		return stallTimeoutConn{conn}, nil
	})
	t.DisableKeepAlives = true
	return &http.Client{Transport: t, Timeout: shared.Timeout}, httpBaseURL(u), nil
}
