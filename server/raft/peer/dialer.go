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

// Dialer makes connections to peers.
type Dialer struct {
	// TLS returns the configuration for one connection to an https URL, so that
	// certificates and authorities may change between two connections; nil: the system's
	// defaults.
	TLS func() *tls.Config
	// From is the address that connections come from; nil: the system chooses it.
	From net.IP
}

// secure makes the TLS handshake with a host. If that fails, it closes the connection.
func (d Dialer) secure(ctx context.Context, conn net.Conn, host string) (net.Conn, error) {
	c := &tls.Config{}
	if d.TLS != nil {
		c = d.TLS()
	}
	if c.ServerName == "" {
		c.ServerName = host
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	tc := tls.Client(conn, c)
	if err := tc.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the reason is err
		return nil, err
	}
	return tc, nil
}

// dialURL connects to a peer URL, without TLS.
func (d Dialer) dialURL(ctx context.Context, u *url.URL) (net.Conn, error) {
	if isSocket(u) {
		return (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "unix", u.Host+u.Path)
	}
	return d.dialTCP(ctx, net.Dialer{}, u.Host)
}

// dialTCP connects to the first address of a host that answers. Each address has dialTimeout, and
// finding them has a time of its own: if the first name server is dead, that takes seconds.
func (d Dialer) dialTCP(ctx context.Context, tcp net.Dialer, hostPort string) (net.Conn, error) {
	tcp.Timeout = dialTimeout
	if d.From != nil {
		tcp.LocalAddr = &net.TCPAddr{IP: d.From}
	}
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}
	lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupHost(lookup, host)
	if err != nil {
		return nil, err
	}
	var first error
	for _, a := range addresses {
		conn, err := tcp.DialContext(ctx, "tcp", net.JoinHostPort(a, port))
		if err == nil {
			return conn, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// withStalls returns a function that makes TCP connections for snapshots and calls. They fail if
// the other side is silent for a while, also when there is nothing to write: its machine may have
// lost power. The kernel's defaults would notice that after minutes only.
func (d Dialer) withStalls(silence time.Duration) dialFunc {
	tcp := net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: silence / 2, Interval: silence / 10, Count: 5},
		Control:         endWhenSilent(silence),
	}
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		c, err := d.dialTCP(ctx, tcp, address)
		if err != nil {
			return nil, err
		}
		return stallConn{c}, nil
	}
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func (d Dialer) httpTransport(dial dialFunc) *http.Transport {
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
			return d.secure(ctx, conn, host)
		},
		MaxIdleConnsPerHost: maxIdleCalls,
		IdleConnTimeout:     30 * time.Second,
	}
}

// clientFor returns the HTTP URL for a peer URL, and the client to use for it. That is the
// shared client or, for a socket, a new client that keeps no connections.
func (d Dialer) clientFor(shared *http.Client, peerURL string) (*http.Client, *url.URL, error) {
	u, err := url.Parse(peerURL)
	if err != nil {
		return nil, nil, err
	}
	if !isSocket(u) {
		return shared, webURL(u), nil
	}
	t := d.httpTransport(func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := d.dialURL(ctx, u)
		if err != nil {
			return nil, err
		}
		return stallConn{conn}, nil
	})
	t.DisableKeepAlives = true
	return &http.Client{Transport: t, Timeout: shared.Timeout}, webURL(u), nil
}
