package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	grpcprom "github.com/grpc-ecosystem/go-grpc-middleware/providers/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/soheilhy/cmux"
	"go.etcd.io/etcd/client/pkg/v3/tlsutil"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"metastore.io/metastore/server/sys/crl"
)

// GRPCProxy is a proxy that serves the etcd API and forwards requests to members.
type GRPCProxy struct {
	ListenAddr  string
	MetricsAddr string // MetricsAddr is the URL on which metrics are served; empty disables that listener.
	// OnServing, if not nil, is called once the listener accepts connections.
	OnServing func()
	Discovery SRVDiscovery
	// Endpoints lists the members to forward to if DNS discovery is disabled or finds none.
	Endpoints        []string
	AutoSyncInterval time.Duration // AutoSyncInterval is how often the member endpoints are refreshed; 0 disables refreshing.
	// These settings apply to the proxy's connections to the members.
	DialKeepAliveTime, DialKeepAliveTimeout     time.Duration
	PermitWithoutStream                         bool
	MaxSendBytes, MaxRecvBytes                  int
	ClientCertFile, ClientKeyFile, MemberCAFile string
	InsecureSkipTLSVerify                       bool
	// These settings apply to the connections that clients open to the proxy.
	KeepAliveMinTime, KeepAliveInterval, KeepAliveTimeout time.Duration
	MaxConcurrentStreams                                  uint32
	ListenTLS                                             transport.TLSInfo
	ListenCipherSuites                                    []string
	ListenTLSMinVersion, ListenTLSMaxVersion              string
	AutoTLS                                               bool
	SelfSignedCertYears                                   uint
	// AutoTLSCertDir is the directory for the self-signed certificate that is generated if AutoTLS is set.
	AutoTLSCertDir string
	// AdvertiseClientURL is the URL of this proxy. So that clients can discover the proxies, each one
	// registers its URL under the key prefix ResolverPrefix, with a lease of ResolverTTLSeconds.
	AdvertiseClientURL, ResolverPrefix string
	ResolverTTLSeconds                 int

	// KeyNamespace is prepended to every key. LeasingPrefix enables etcd's leasing layer, in which the proxy
	// acquires ownership of keys and serves reads of them from its cache. Ownership is recorded under this
	// prefix.
	KeyNamespace, LeasingPrefix       string
	SerializableOrdering, LogRequests bool
	EnablePprof                       bool

	// checkCRL rejects connections whose client certificate is revoked. buildListenTLSInfo sets it, and it is
	// nil if no certificate revocation list is configured.
	checkCRL func(tls.ConnectionState) error
}

// Validate returns an error if a setting is not valid.
func (p *GRPCProxy) Validate() error {
	switch {
	case p.ResolverPrefix != "" && p.ResolverTTLSeconds < 1:
		return fmt.Errorf("invalid --resolver-ttl=%d: must be at least 1 with --resolver-prefix", p.ResolverTTLSeconds)
	case p.ResolverPrefix == "" && p.ResolverTTLSeconds > 0:
		return errors.New("--resolver-ttl requires --resolver-prefix")
	case p.ResolverPrefix != "" && p.ResolverTTLSeconds > 0 && p.AdvertiseClientURL == "":
		return errors.New("--resolver-prefix requires --advertise-client-url")
	case p.AutoTLS && p.SelfSignedCertYears == 0:
		return errors.New("invalid --self-signed-cert-validity=0: must be at least 1 year with --auto-tls")
	}
	minVersion, err := tlsutil.GetTLSVersion(p.ListenTLSMinVersion)
	if err != nil {
		return fmt.Errorf("invalid --tls-min-version=%s: must be TLS1.2 or TLS1.3", p.ListenTLSMinVersion)
	}
	maxVersion, err := tlsutil.GetTLSVersion(p.ListenTLSMaxVersion)
	if err != nil {
		return fmt.Errorf("invalid --tls-max-version=%s: must be TLS1.2 or TLS1.3", p.ListenTLSMaxVersion)
	}
	if maxVersion != 0 && minVersion > maxVersion {
		return fmt.Errorf("--tls-min-version=%s is above --tls-max-version=%s", p.ListenTLSMinVersion, p.ListenTLSMaxVersion)
	}
	if v, _ := tlsutil.GetTLSVersion(string(tlsutil.TLSVersion13)); minVersion == v && len(p.ListenCipherSuites) > 0 {
		return errors.New("--listen-cipher-suites cannot be used with --tls-min-version=TLS1.3, whose cipher suites are not configurable")
	}
	p.ListenTLS.MinVersion = minVersion
	p.ListenTLS.MaxVersion = maxVersion
	if p.ListenTLS.CipherSuites, err = tlsutil.GetCipherSuites(p.ListenCipherSuites); err != nil {
		return fmt.Errorf("--listen-cipher-suites: %w", err)
	}
	return nil
}

// Run serves clients until ctx is canceled.
func (p *GRPCProxy) Run(ctx context.Context, lg *zap.Logger) error {
	if err := p.Validate(); err != nil {
		return err
	}
	p.Discovery.TrustedCAFile = p.MemberCAFile
	listenTLS, err := p.buildListenTLSInfo(lg)
	if err != nil {
		return err
	}
	l, err := p.listenForClients(lg, listenTLS)
	if err != nil {
		return err
	}
	defer func() { _ = l.Close() }() // The server may already have closed the listener.
	client, err := p.newMemberClient(lg)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // A close error does not matter during shutdown.
	// Use the default Prometheus registry, because etcd's grpcproxy package registers its own metrics there.
	metrics := grpcprom.NewServerMetrics()
	if err := prometheus.DefaultRegisterer.Register(metrics); err != nil {
		return fmt.Errorf("register metrics: %w", err)
	}
	defer prometheus.DefaultRegisterer.Unregister(metrics)
	server, err := p.newGRPCServer(ctx, lg, metrics, client)
	if err != nil {
		return err
	}
	return p.serve(ctx, lg, l, listenTLS, client, server)
}

// serve runs the gRPC and HTTP servers until ctx is canceled. It starts gRPC first, because the health check
// client connects to it.
func (p *GRPCProxy) serve(
	ctx context.Context, lg *zap.Logger, l net.Listener, listenTLS *transport.TLSInfo, client *clientv3.Client, server *grpc.Server,
) error {
	failed := make(chan error, 4)
	m := cmux.New(l)
	m.SetReadTimeout(firstByteTimeout) // Without a timeout, a client that sends nothing would block shutdown.
	grpcListener := m.Match(cmux.HTTP2())
	httpListener := m.Match(cmux.Any())
	var running sync.WaitGroup
	defer running.Wait()
	defer m.Close()
	run := func(serve func() error) { running.Go(func() { failed <- serve() }) }
	run(func() error { return server.Serve(grpcListener) })
	run(m.Serve)
	defer server.Stop()

	self, err := p.newHealthCheckClient(lg, listenTLS)
	if err != nil {
		return err
	}
	if self != nil {
		defer func() { _ = self.Close() }() // A close error does not matter during shutdown.
	}
	members, err := p.newMetricsHTTPClient()
	if err != nil {
		return err
	}
	h := &healthAndMetricsHandlers{lg: lg, memberClient: client, proxyHealthClient: self, metricsClient: members}
	httpServer := &http.Server{Handler: h.newClientMux(p.EnablePprof), ReadHeaderTimeout: readHeaderTimeout}
	defer func() { _ = httpServer.Close() }() // Closing the server aborts the requests that are still in flight.
	run(func() error { return httpServer.Serve(httpListener) })
	if p.MetricsAddr != "" {
		ml, err := p.listenForMetrics(listenTLS)
		if err != nil {
			return err
		}
		lg.Info("gRPC proxy listening for metrics", zap.String("address", p.MetricsAddr))
		metrics := &http.Server{Handler: h.newHealthAndMetricsMux(), ReadHeaderTimeout: readHeaderTimeout}
		defer func() { _ = metrics.Close() }() // Closing the server aborts the requests that are still in flight.
		run(func() error { return metrics.Serve(crlListener{ml, p.checkCRL, lg}) })
	}
	lg.Info("started gRPC proxy", zap.String("address", p.ListenAddr))
	if p.OnServing != nil {
		p.OnServing()
	}
	select {
	case <-ctx.Done():
		lg.Info("stopping gRPC proxy", zap.String("address", p.ListenAddr))
		return nil
	case err := <-failed:
		return fmt.Errorf("gRPC proxy: %w", err)
	}
}

const (
	readHeaderTimeout = 5 * time.Minute
	// firstByteTimeout is how long a client may take to send the first bytes, which identify its protocol.
	firstByteTimeout = 10 * time.Second
)

// buildListenTLSInfo returns the TLS settings of the client listener, or nil if TLS is not configured.
func (p *GRPCProxy) buildListenTLSInfo(lg *zap.Logger) (*transport.TLSInfo, error) {
	t := p.ListenTLS
	if t.CertFile == "" && t.KeyFile == "" && t.TrustedCAFile == "" {
		if !p.AutoTLS {
			return nil, nil
		}
		selfSigned, err := transport.SelfCert(lg, filepath.Join(p.AutoTLSCertDir, "fixtures", "proxy"),
			[]string{"https://" + p.ListenAddr}, p.SelfSignedCertYears)
		if err != nil {
			return nil, fmt.Errorf("generate a self-signed certificate: %w", err)
		}
		selfSigned.CipherSuites = t.CipherSuites
		selfSigned.MinVersion = t.MinVersion
		selfSigned.MaxVersion = t.MaxVersion
		selfSigned.CRLFile = t.CRLFile
		t = selfSigned
	}
	lg.Info("gRPC proxy server TLS", zap.String("tls-info", t.String()))
	var err error
	if p.checkCRL, err = crl.NewVerifier(t.CRLFile); err != nil {
		return nil, fmt.Errorf("--client-crl-file=%s: %w", t.CRLFile, err)
	}
	t.CRLFile = "" // Disable etcd's own CRL check, because crlListener performs it.
	return &t, nil
}

func (p *GRPCProxy) listenForClients(lg *zap.Logger, t *transport.TLSInfo) (net.Listener, error) {
	l, err := net.Listen("tcp", p.ListenAddr)
	if err != nil {
		return nil, err
	}
	if l, err = transport.NewKeepAliveListener(l, "tcp", nil); err == nil && t != nil {
		l, err = transport.NewTLSListener(l, t)
	}
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", p.ListenAddr, err)
	}
	lg.Info("listening for gRPC proxy client requests", zap.String("address", p.ListenAddr))
	return crlListener{l, p.checkCRL, lg}, nil
}

func (p *GRPCProxy) listenForMetrics(t *transport.TLSInfo) (net.Listener, error) {
	u, err := url.Parse(p.MetricsAddr)
	if err != nil {
		return nil, fmt.Errorf("cannot parse %q: %w", p.MetricsAddr, err)
	}
	return transport.NewListener(u.Host, u.Scheme, t)
}
