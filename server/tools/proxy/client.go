package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const dialTimeout = 5 * time.Second

// newMemberClient creates the client for the members. It forwards each caller's authentication token.
func (p *GRPCProxy) newMemberClient(lg *zap.Logger) (*clientv3.Client, error) {
	endpoints, _, err := p.Discovery.discoverEndpoints(lg)
	if err != nil {
		return nil, err
	}
	if len(endpoints) == 0 {
		endpoints = p.Endpoints
	}
	c := clientv3.Config{
		Endpoints: endpoints, AutoSyncInterval: p.AutoSyncInterval, DialTimeout: dialTimeout,
		MaxCallSendMsgSize: max(p.MaxSendBytes, 0), MaxCallRecvMsgSize: max(p.MaxRecvBytes, 0),
		DialKeepAliveTime: p.DialKeepAliveTime, DialKeepAliveTimeout: p.DialKeepAliveTimeout,
		PermitWithoutStream: p.PermitWithoutStream, Logger: lg.Named("client"),
		DialOptions: []grpc.DialOption{
			grpc.WithUnaryInterceptor(grpcproxy.AuthUnaryClientInterceptor),
			grpc.WithStreamInterceptor(grpcproxy.AuthStreamClientInterceptor),
		},
	}
	if c.TLS, err = p.memberTLSConfig(lg); err != nil {
		return nil, err
	}
	return clientv3.New(c)
}

// memberTLSConfig returns the TLS configuration for connections to members, or nil if TLS is not configured. The
// proxy's certificate must have an empty common name, or all forwarded requests would run as that user.
func (p *GRPCProxy) memberTLSConfig(lg *zap.Logger) (*tls.Config, error) {
	if p.ClientCertFile == "" && p.ClientKeyFile == "" && p.MemberCAFile == "" && !p.InsecureSkipTLSVerify {
		return nil, nil
	}
	info := transport.TLSInfo{
		TrustedCAFile: p.MemberCAFile, CertFile: p.ClientCertFile, KeyFile: p.ClientKeyFile, EmptyCN: p.ClientCertFile != "",
	}
	c, err := info.ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("configure TLS for connections to members: %w", err)
	}
	if c.InsecureSkipVerify = p.InsecureSkipTLSVerify; c.InsecureSkipVerify {
		lg.Warn(
			"--insecure-skip-tls-verify was given, this grpc proxy process skips authentication of etcd server TLS certificates. " +
				"This option should be enabled only for testing purposes.")
	}
	return c, nil
}

// newHealthCheckClient creates a client that connects to the proxy itself, for health checks. It returns nil if
// AdvertiseClientURL is not set.
func (p *GRPCProxy) newHealthCheckClient(lg *zap.Logger, listenTLS *transport.TLSInfo) (*clientv3.Client, error) {
	if p.AdvertiseClientURL == "" {
		return nil, nil
	}
	c := clientv3.Config{Endpoints: []string{p.AdvertiseClientURL}, DialTimeout: dialTimeout, Logger: lg.Named("client")}
	if listenTLS != nil {
		var err error
		if c.TLS, err = listenTLS.ClientConfig(); err != nil {
			return nil, fmt.Errorf("configure TLS for the proxy's health check: %w", err)
		}
	}
	return clientv3.New(c)
}

// newMetricsHTTPClient creates the client that fetches the members' metrics.
func (p *GRPCProxy) newMetricsHTTPClient() (*http.Client, error) {
	t := &http.Transport{}
	switch {
	case p.MemberCAFile != "" && p.ClientCertFile != "" && p.ClientKeyFile != "":
		ca, err := os.ReadFile(p.MemberCAFile)
		if err != nil {
			return nil, err
		}
		pair, err := tls.LoadX509KeyPair(p.ClientCertFile, p.ClientKeyFile)
		if err != nil {
			return nil, err
		}
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(ca)
		t.TLSClientConfig = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pool, MinVersion: tls.VersionTLS12}
	case p.InsecureSkipTLSVerify:
		t.TLSClientConfig = &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS12}
	}
	return &http.Client{Transport: t}, nil
}
