package proxy

import (
	"fmt"
	"net"
	"net/url"
	"strconv"

	"go.etcd.io/etcd/client/pkg/v3/srv"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
)

// clientSRVServiceName is the service name of the DNS SRV records that list client URLs.
const clientSRVServiceName = "etcd-client"

// SRVDiscovery finds endpoints through DNS SRV records. It is disabled if Domain is empty.
type SRVDiscovery struct {
	Domain, ServiceName string
	// SkipEndpointValidation accepts all discovered endpoints without connecting to them. Otherwise each
	// endpoint must present a certificate for Domain that is signed by a CA in TrustedCAFile.
	SkipEndpointValidation bool
	TrustedCAFile          string
}

// discoverEndpoints returns the discovered endpoints and the SRV record of each.
func (d SRVDiscovery) discoverEndpoints(lg *zap.Logger) (endpoints []string, records []*net.SRV, err error) {
	if d.Domain == "" {
		return nil, nil, nil
	}
	result, err := srv.GetClient(clientSRVServiceName, d.Domain, d.ServiceName)
	if err != nil {
		return nil, nil, fmt.Errorf("discover endpoints of %s: %w", d.Domain, err)
	}
	lg.Info("discovered cluster from SRV", zap.String("srv-server", d.Domain), zap.Strings("endpoints", result.Endpoints))
	if d.SkipEndpointValidation {
		return result.Endpoints, result.SRVs, nil
	}
	valid, err := transport.ValidateSecureEndpoints(transport.TLSInfo{TrustedCAFile: d.TrustedCAFile, ServerName: d.Domain},
		result.Endpoints)
	if err != nil {
		lg.Warn("some discovered endpoints are not valid", zap.String("srv-server", d.Domain), zap.Error(err))
	}
	for i, ep := range result.Endpoints {
		for _, v := range valid {
			if v == ep {
				endpoints = append(endpoints, ep)
				records = append(records, result.SRVs[i])
				break
			}
		}
	}
	return endpoints, records, nil
}

// endpointToSRV converts an endpoint, with or without a scheme, to an SRV record.
func endpointToSRV(endpoint string) (*net.SRV, error) {
	address := endpoint
	if u, err := url.Parse(endpoint); err == nil && u.Host != "" {
		address = u.Host
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("error parsing endpoint %q: %w", endpoint, err)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("error parsing endpoint %q: %w", endpoint, err)
	}
	return &net.SRV{Target: host, Port: uint16(n)}, nil
}
