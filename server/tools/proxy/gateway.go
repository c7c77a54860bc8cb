package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"go.etcd.io/etcd/server/v3/proxy/tcpproxy"
	"go.uber.org/zap"
)

// TCPGateway forwards TCP connections to reachable members.
type TCPGateway struct {
	ListenAddr string
	Discovery  SRVDiscovery
	// Endpoints lists the members to forward to if DNS discovery is disabled or finds none.
	Endpoints []string
	// RetryDelay is how long to wait before retrying a member that was unreachable.
	RetryDelay time.Duration
	// OnServing, if not nil, is called once the listener accepts connections.
	OnServing func()
}

// Run forwards connections until ctx is canceled.
func (g TCPGateway) Run(ctx context.Context, lg *zap.Logger) error {
	records, err := g.resolveEndpointRecords(lg)
	if err != nil {
		return err
	}
	if err := checkNoForwardingLoop(g.ListenAddr, records); err != nil {
		return err
	}
	l, err := net.Listen("tcp", g.ListenAddr)
	if err != nil {
		return err
	}
	p := &tcpproxy.TCPProxy{Logger: lg, Listener: l, Endpoints: records, MonitorInterval: g.RetryDelay}
	done := make(chan error, 1)
	go func() { done <- p.Run() }()
	if g.OnServing != nil {
		g.OnServing()
	}
	select {
	case err := <-done:
		return fmt.Errorf("gateway: %w", err)
	case <-ctx.Done():
		p.Stop() // Connections that are still open are closed when the process exits.
		lg.Debug("gateway stopped", zap.Error(<-done))
		return nil
	}
}

func (g TCPGateway) resolveEndpointRecords(lg *zap.Logger) ([]*net.SRV, error) {
	_, records, err := g.Discovery.discoverEndpoints(lg)
	if err != nil || len(records) > 0 {
		return records, err
	}
	for _, ep := range g.Endpoints {
		r, err := endpointToSRV(ep)
		if err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	if len(records) == 0 {
		return nil, errors.New("no endpoints found; specify members with --endpoints or --discovery-srv")
	}
	return records, nil
}

// checkNoForwardingLoop returns an error if an endpoint resolves to the gateway's own listen address.
func checkNoForwardingLoop(listen string, records []*net.SRV) error {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return fmt.Errorf("invalid --listen-addr=%s: %w", listen, err)
	}
	own, err := net.LookupHost(host)
	if err != nil {
		return fmt.Errorf("--listen-addr=%s: %w", listen, err)
	}
	for _, r := range records {
		addrs, err := net.LookupHost(r.Target)
		if err != nil {
			return fmt.Errorf("resolve endpoint %s: %w", r.Target, err)
		}
		if strconv.Itoa(int(r.Port)) != port {
			continue
		}
		for _, a := range addrs {
			if slices.Contains(own, a) {
				return fmt.Errorf("endpoint %s:%d is the gateway itself, which listens on %s", r.Target, r.Port, listen)
			}
		}
	}
	return nil
}
