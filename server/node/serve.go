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
func (n *Node) serve(t listen.TLS, await func()) error {
	options, err := n.rpcOptions(t)
	if err != nil {
		return err
	}
	api, err := rpc.New(backend{n.host, n.groups}, options)
	if err != nil {
		return err
	}
	peers := http.NewServeMux()
	n.peers.Routes(peers)
	peers.HandleFunc("GET "+peer.PathMembers, n.serveMembers)
	peers.Handle("/version", api.HTTPHandler())
	peers.Handle(httpapi.PathDowngrade, api.DowngradeHandler())
	return n.servers.Serve(api, peers, n.groups.KeyspacesChanged, await)
}

func (n *Node) rpcOptions(t listen.TLS) (rpc.Options, error) {
	users, err := n.authOptions()
	o := rpc.Options{
		Auth:                 users,
		TrustsClientsOf:      t.TrustsClientsOf,
		Keyspaces:            keyspaces{n.groups},
		KeyspaceDomains:      n.c.KeyspaceDomains(),
		MaxRequestBytes:      int(n.c.MaxRequestBytes),
		MaxTxnOps:            int(n.c.MaxTxnOps),
		QuotaBytes:           n.c.QuotaBackendBytes,
		RequestsBytes:        n.shares.RequestsBytes(),
		ResponsesBytes:       n.shares.ResponsesBytes(),
		AnswerBytes:          n.shares.AnswerBytes(),
		MaxConcurrentStreams: n.c.MaxConcurrentStreams,
		KeepAliveMinTime:     n.c.KeepAliveMinTime,
		WarnRequestAfter:     n.c.WarnRequestAfter,
		StopOnDefrag:         n.c.Features.Enabled(config.StopGRPCServiceOnDefrag),
		Histograms:           n.c.Metrics == "extensive",
		MinLeaseSeconds:      n.c.MinLeaseSeconds(),
		LeaderLossTimeout:    3 * time.Duration(n.c.ElectionMillis) * time.Millisecond,
		SnapshotDir:          n.dir.TmpPath(),
		DataSinceMillis:      n.dir.Marker().SinceMillis,
		Settings:             n.c.Settings(),
		Registry:             n.metrics.Registry,
		Logger:               n.c.Logger,
	}
	if n.c.AdminCAFile != "" {
		o.IsAdministrator = t.IsAdministrator
	}
	if o.KeepAliveMinTime <= 0 {
		o.KeepAliveMinTime = pingsWithoutRule
	}
	if n.c.KeepAliveInterval > 0 && n.c.KeepAliveTimeout > 0 {
		o.KeepAliveInterval, o.KeepAliveTimeout = n.c.KeepAliveInterval, n.c.KeepAliveTimeout
	}
	return o, err
}

// defaultKeepAliveMinTime is the minimum interval between a client's keepalive pings if none is configured.
// As in etcd, it is gRPC's default.
const pingsWithoutRule = 5 * time.Minute

func (n *Node) authOptions() (rpc.AuthOptions, error) {
	scheme, err := auth.ParseScheme(n.c.AuthToken)
	if err != nil {
		return rpc.AuthOptions{}, fmt.Errorf("--auth-token: %w", err)
	}
	return rpc.AuthOptions{
		Scheme: scheme, BcryptCost: int(min(n.c.BcryptCost, maxCost)), CertUsers: n.c.ClientTLS.ClientCertAuth,
	}, nil
}

// bcryptCostCap is higher than any valid bcrypt cost.
const maxCost = 1000
