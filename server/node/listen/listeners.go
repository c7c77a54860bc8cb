package listen

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"

	etcdtransport "go.etcd.io/etcd/client/pkg/v3/transport"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/grpcserver"
)

// listeners holds the open peer, metrics and client listeners.
type listeners struct {
	peerEndpoints, metricsEndpoints, clientEndpoints []*listenEndpoint
	// hasHTTPOnlyEndpoints is true if some client endpoints serve only HTTP and the others only gRPC.
	hasHTTPOnlyEndpoints bool
	connGate             *connGate
}

// listenEndpoint is one listen address. It serves TLS, plaintext or both.
type listenEndpoint struct {
	address                                    string
	listener                                   net.Listener
	servesPlaintext, servesTLS, servesOnlyHTTP bool
}

// open opens all listeners. After an error, call close to release those already opened.
func (ls *listeners) open(c *config.Config) error {
	for _, u := range c.ListenPeerURLs {
		if _, err := openEndpoint(c, &ls.peerEndpoints, u); err != nil {
			return fmt.Errorf("--listen-peer-urls=%s: %w", u.String(), err)
		}
	}
	for _, u := range c.ListenClientURLs {
		if err := ls.openClientEndpoint(c, u, false); err != nil {
			return fmt.Errorf("--listen-client-urls=%s: %w", u.String(), err)
		}
	}
	for _, u := range c.ListenClientHTTPURLs {
		ls.hasHTTPOnlyEndpoints = true
		if err := ls.openClientEndpoint(c, u, true); err != nil {
			return fmt.Errorf("--listen-client-http-urls=%s: %w", u.String(), err)
		}
	}
	for _, u := range c.ListenMetricsURLs {
		if _, err := openEndpoint(c, &ls.metricsEndpoints, u); err != nil {
			return fmt.Errorf("--listen-metrics-urls=%s: %w", u.String(), err)
		}
	}
	return ls.limitClientConnections(c)
}

// openEndpoint listens on a URL's address, unless a listener for that address is already open. An http and an
// https URL may share one address.
func openEndpoint(c *config.Config, all *[]*listenEndpoint, u url.URL) (opened bool, err error) {
	i := slices.IndexFunc(*all, func(e *listenEndpoint) bool { return e.address == config.ListenAddress(u) })
	if i < 0 {
		if err := checkSocketPath(u); err != nil {
			return false, err
		}
		l, err := etcdtransport.NewListenerWithOpts(config.ListenAddress(u), u.Scheme,
			etcdtransport.WithSocketOpts(&c.SocketOptions), etcdtransport.WithSkipTLSInfoCheck(true))
		if err != nil {
			return false, err
		}
		i = len(*all)
		opened = true
		*all = append(*all, &listenEndpoint{address: config.ListenAddress(u), listener: l})
	}
	if config.IsTLS(u) {
		(*all)[i].servesTLS = true
	} else {
		(*all)[i].servesPlaintext = true
	}
	return opened, nil
}

// checkSocketPath returns an error if a non-empty regular file exists at the path of a Unix socket URL,
// because etcd's listener would delete that file.
func checkSocketPath(u url.URL) error {
	if u.Scheme != "unix" && u.Scheme != "unixs" {
		return nil
	}
	if info, err := os.Lstat(config.ListenAddress(u)); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		return fmt.Errorf("%s is a regular file: expected the path of a socket or an unused path", config.ListenAddress(u))
	}
	return nil
}

func (ls *listeners) openClientEndpoint(c *config.Config, u url.URL, httpOnly bool) error {
	opened, err := openEndpoint(c, &ls.clientEndpoints, u)
	if err != nil {
		return err
	}
	if !config.IsTLS(u) {
		warnIgnoredTLS(c, u)
	}
	if !opened {
		return nil
	}
	ls.clientEndpoints[len(ls.clientEndpoints)-1].servesOnlyHTTP = httpOnly
	return nil
}

// warnIgnoredTLS warns about TLS settings that a plaintext address ignores.
func warnIgnoredTLS(c *config.Config, u url.URL) {
	if !c.ClientTLS.Empty() {
		c.Logger.Warn("scheme is http or unix while key and cert files are present; ignoring key and cert files", "client-url", u.String())
	}
	if c.ClientTLS.ClientCertAuth {
		c.Logger.Warn("scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL",
			"client-url", u.String())
	}
}

// close closes all listeners, and also the client connections that have not sent anything yet.
func (ls *listeners) close() {
	for _, e := range slices.Concat(ls.peerEndpoints, ls.metricsEndpoints, ls.clientEndpoints) {
		_ = e.listener.Close() // Ignore the error, because the listener may already be closed.
		if l, ok := e.listener.(*grpcserver.LimitedListener); ok {
			l.CloseAll()
		}
	}
}
