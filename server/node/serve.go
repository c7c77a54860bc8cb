package node

import (
	"fmt"
	"net/http"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/listen"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/store/auth"
)

// serve starts serving peers, and then clients once waitReady returns.
func (n *Node) serve(t listen.TLS, waitReady func()) error {
	options, err := n.rpcOptions(t)
	if err != nil {
		return err
	}
	api, err := rpc.New(backend{n.host, n.groups}, options)
	if err != nil {
		return err
	}
	peers := http.NewServeMux()
	n.peers.RegisterRoutes(peers)
	peers.HandleFunc("GET "+peer.PathMembers, n.serveMembers)
	peers.Handle("/version", api.HTTPHandler())
	peers.Handle(httpapi.PathDowngrade, api.DowngradeHandler())
	return n.servers.Serve(api, peers, n.groups.KeyspacesChanged, waitReady)
}

func (n *Node) rpcOptions(t listen.TLS) (rpc.Options, error) {
	authOpts, err := n.authOptions()
	o := rpc.Options{
		Auth:                  authOpts,
		IsTrustedClientCA:     t.TrustsClientCA,
		Keyspaces:             keyspaces{n.groups},
		KeyspaceDomains:       n.cfg.KeyspaceDomains(),
		MaxRequestBytes:       int(n.cfg.MaxRequestBytes),
		MaxTxnOps:             int(n.cfg.MaxTxnOps),
		QuotaBytes:            n.cfg.QuotaBackendBytes,
		RequestBudgetBytes:    n.budgets.RequestsBytes(),
		ResponseBudgetBytes:   n.budgets.ResponsesBytes(),
		MaxWriteResponseBytes: n.budgets.MaxWriteResponseBytes(),
		MaxConcurrentStreams:  n.cfg.MaxConcurrentStreams,
		KeepAliveMinTime:      n.cfg.KeepAliveMinTime,
		WarnRequestAfter:      n.cfg.WarnRequestAfter,
		StopOnDefrag:          n.cfg.Features.Enabled(config.StopGRPCServiceOnDefrag),
		Histograms:            n.cfg.Metrics == "extensive",
		MinLeaseSeconds:       n.cfg.MinLeaseSeconds(),
		LeaderLossTimeout:     3 * time.Duration(n.cfg.ElectionMillis) * time.Millisecond,
		SnapshotDir:           n.dir.TmpPath(),
		DataSinceMillis:       n.dir.Marker().SinceMillis,
		Settings:              n.cfg.Settings(),
		Registry:              n.metrics.Registry,
		Logger:                n.cfg.Logger,
	}
	if n.cfg.AdminCAFile != "" {
		o.IsAdministrator = t.IsAdministrator
	}
	if o.KeepAliveMinTime <= 0 {
		o.KeepAliveMinTime = defaultKeepAliveMinTime
	}
	if n.cfg.KeepAliveInterval > 0 && n.cfg.KeepAliveTimeout > 0 {
		o.KeepAliveInterval, o.KeepAliveTimeout = n.cfg.KeepAliveInterval, n.cfg.KeepAliveTimeout
	}
	return o, err
}

// defaultKeepAliveMinTime is the minimum interval between a client's keepalive pings if none is configured.
// As in etcd, it is gRPC's default.
const defaultKeepAliveMinTime = 5 * time.Minute

func (n *Node) authOptions() (rpc.AuthOptions, error) {
	scheme, err := auth.ParseScheme(n.cfg.AuthToken)
	if err != nil {
		return rpc.AuthOptions{}, fmt.Errorf("--auth-token: %w", err)
	}
	return rpc.AuthOptions{
		Scheme: scheme, BcryptCost: int(min(n.cfg.BcryptCost, bcryptCostCap)), ClientCertAuth: n.cfg.ClientTLS.ClientCertAuth,
	}, nil
}

// bcryptCostCap is higher than any valid bcrypt cost.
const bcryptCostCap = 1000
