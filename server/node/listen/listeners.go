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

// reservedFiles is how many file descriptors clients' connections leave for everything else: log,
// engine and peers.
const reservedFiles = 150

// listeners has the open listeners by the kind of caller: peers, readers of metrics, clients.
type listeners struct {
	peer, metrics, client []*endpoint
	// splitHTTP: some of the client endpoints are for HTTP only, the others for
	// gRPC only.
	splitHTTP bool
}

// endpoint is one address. It serves with TLS, without, or both.
type endpoint struct {
	address                 string
	l                       net.Listener
	plain, secure, httpOnly bool
}

// open opens every listener. After an error, close closes those that are open.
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

// openEndpoint listens at a URL's address, unless it does so already for another URL: one address
// may serve with TLS and without.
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

// checkSocketPath protects a file at the path of a Unix socket: etcd's listener deletes whatever is there.
func checkSocketPath(u url.URL) error {
	if u.Scheme != "unix" && u.Scheme != "unixs" {
		return nil
	}
	if info, err := os.Lstat(config.Address(u)); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		return fmt.Errorf("%s is a regular file: the path of a socket, or an unused one, is allowed", config.Address(u))
	}
	return nil
}

func (ls *listeners) openClient(c *config.Config, u url.URL, httpOnly bool) error {
	opened, err := openEndpoint(c, &ls.client, u)
	if err != nil {
		return err
	}
	if !config.IsTLS(u) {
		warnPlain(c, u)
	}
	if !opened {
		return nil
	}
	e := ls.client[len(ls.client)-1]
	e.httpOnly = httpOnly
	return e.limit()
}

// limit keeps clients from taking all file descriptors.
func (e *endpoint) limit() error {
	n, err := runtime.FDLimit()
	if err != nil {
		n = math.MaxInt32 // no limit is known here
	}
	if n <= reservedFiles {
		return fmt.Errorf("this process may open %d files: more than %d are needed", n, reservedFiles)
	}
	e.l = grpcserver.LimitListener(e.l, int(min(n-reservedFiles, 1<<30)))
	return nil
}

// warnPlain warns about TLS settings that an address without TLS ignores.
func warnPlain(c *config.Config, u url.URL) {
	if !c.ClientTLS.Empty() {
		c.Logger.Warn("scheme is http or unix while key and cert files are present; ignoring key and cert files", "client-url", u.String())
	}
	if c.ClientTLS.ClientCertAuth {
		c.Logger.Warn("scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL", "client-url", u.String())
	}
}

// close also ends the connections of clients that have not said anything yet.
func (ls *listeners) close() {
	for _, e := range slices.Concat(ls.peer, ls.metrics, ls.client) {
		_ = e.l.Close() // may be closed already
		if l, ok := e.l.(*grpcserver.LimitedListener); ok {
			l.End()
		}
	}
}
