package listen

import (
	"fmt"
	"math"
	"net"
	"net/url"
	"os"
	"slices"

	etcdtransport "go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/pkg/v3/runtime"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/grpcserver"
)

// reservedFDs is the number of file descriptors that client connections must leave for the WAL, the engines
// and the peers.
const reservedFDs = 150

// listeners holds the open peer, metrics and client listeners.
type listeners struct {
	peer, metrics, client []*endpoint
	// splitHTTP is true if some client endpoints serve only HTTP and the others only gRPC.
	splitHTTP bool
}

// endpoint is one listen address. It serves TLS, plaintext or both.
type endpoint struct {
	address                 string
	l                       net.Listener
	plain, secure, httpOnly bool
}

// open opens all listeners. After an error, call close to release those already opened.
func (ls *listeners) open(c *config.Config) error {
	for _, u := range c.ListenPeerURLs {
		if _, err := openEndpoint(c, &ls.peer, u); err != nil {
			return fmt.Errorf("--listen-peer-urls=%s: %w", u.String(), err)
		}
	}
	for _, u := range c.ListenClientURLs {
		if err := ls.openClient(c, u, false); err != nil {
			return fmt.Errorf("--listen-client-urls=%s: %w", u.String(), err)
		}
	}
	for _, u := range c.ListenClientHTTPURLs {
		ls.splitHTTP = true
		if err := ls.openClient(c, u, true); err != nil {
			return fmt.Errorf("--listen-client-http-urls=%s: %w", u.String(), err)
		}
	}
	for _, u := range c.ListenMetricsURLs {
		if _, err := openEndpoint(c, &ls.metrics, u); err != nil {
			return fmt.Errorf("--listen-metrics-urls=%s: %w", u.String(), err)
		}
	}
	return nil
}

// openEndpoint listens on a URL's address, unless another URL has already opened it: one address may serve
// both TLS and plaintext.
func openEndpoint(c *config.Config, all *[]*endpoint, u url.URL) (opened bool, err error) {
	i := slices.IndexFunc(*all, func(e *endpoint) bool { return e.address == config.Address(u) })
	if i < 0 {
		if err := checkSocketPath(u); err != nil {
			return false, err
		}
		l, err := etcdtransport.NewListenerWithOpts(config.Address(u), u.Scheme, etcdtransport.WithSocketOpts(&c.Socket), etcdtransport.WithSkipTLSInfoCheck(true))
		if err != nil {
			return false, err
		}
		i, opened = len(*all), true
		*all = append(*all, &endpoint{address: config.Address(u), l: l})
	}
	if config.IsTLS(u) {
		(*all)[i].secure = true
	} else {
		(*all)[i].plain = true
	}
	return opened, nil
}

// checkSocketPath protects an existing file at a Unix socket's path, which etcd's listener would delete.
func checkSocketPath(u url.URL) error {
	if u.Scheme != "unix" && u.Scheme != "unixs" {
		return nil
	}
	if info, err := os.Lstat(config.Address(u)); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		return fmt.Errorf("%s is a regular file: expected the path of a socket or an unused path", config.Address(u))
	}
	return nil
}

func (ls *listeners) openClient(c *config.Config, u url.URL, httpOnly bool) error {
	opened, err := openEndpoint(c, &ls.client, u)
	if err != nil {
		return err
	}
	if !config.IsTLS(u) {
		warnIgnoredTLS(c, u)
	}
	if !opened {
		return nil
	}
	e := ls.client[len(ls.client)-1]
	e.httpOnly = httpOnly
	return e.limitConnections()
}

// limitConnections prevents clients from exhausting the file descriptors.
func (e *endpoint) limitConnections() error {
	n, err := runtime.FDLimit()
	if err != nil {
		n = math.MaxInt32 // the limit is unknown on this platform
	}
	if n <= reservedFDs {
		return fmt.Errorf("the file descriptor limit is %d, but must be higher than %d", n, reservedFDs)
	}
	e.l = grpcserver.LimitListener(e.l, int(min(n-reservedFDs, 1<<30)))
	return nil
}

// warnIgnoredTLS warns about TLS settings that a plaintext address ignores.
func warnIgnoredTLS(c *config.Config, u url.URL) {
	if !c.ClientTLS.Empty() {
		c.Logger.Warn("scheme is http or unix while key and cert files are present; ignoring key and cert files", "client-url", u.String())
	}
	if c.ClientTLS.ClientCertAuth {
		c.Logger.Warn("scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL", "client-url", u.String())
	}
}

// close closes all listeners, and also the client connections that have not sent anything yet.
func (ls *listeners) close() {
	for _, e := range slices.Concat(ls.peer, ls.metrics, ls.client) {
		_ = e.l.Close() // may be closed already
		if l, ok := e.l.(*grpcserver.LimitedListener); ok {
			l.CloseAll()
		}
	}
}
