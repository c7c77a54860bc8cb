package node

import (
	"fmt"
	"net/http"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/listen"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/store/auth"
)

// startServers starts serving peers, and then clients once waitReady returns.
func (n *Node) startServers(t listen.TLSConfigs, waitReady func()) error {
	options, err := n.rpcOptions(t)
	if err != nil {
		return err
	}
	api, err := rpc.New(rpcBackend{n.firstGroupDriver, n.raftGroups}, options)
	if err != nil {
		return err
	}
	n.api = api
	peers := http.NewServeMux()
	n.peerTransport.RegisterRoutes(peers)
	n.peerTransport.RegisterTopRoute(peers, api.ServePeerTop)
	n.peerTransport.RegisterVoterHealthRoute(peers, n.serveVoterHealth)
	n.slowLeaderMonitor = n.newSlowLeaderMonitor()
	n.peerTransport.RegisterLatencyRoutes(peers, n.slowLeaderMonitor.Measure)
	peers.HandleFunc("GET "+peer.PathMembers, n.serveMemberList)
	peers.Handle("/version", api.HTTPHandler())
	peers.Handle(httpapi.DowngradeEnabledPath, api.DowngradeHandler())
	return n.servers.Serve(api, peers, n.raftGroups.KeyspacesChanged, waitReady)
}

func (n *Node) rpcOptions(t listen.TLSConfigs) (rpc.Options, error) {
	authOpts, err := n.authOptions()
	o := rpc.Options{
		Auth:                    authOpts,
		IsTrustedClientCA:       t.TrustsClientCA,
		Keyspaces:               keyspaceRegistry{n.raftGroups, n.raftGroups.Catalog()},
		KeyspaceDomains:         n.cfg.KeyspaceDomains(),
		DefaultKeyspaceHosts:    n.cfg.KnownDefaultKeyspaceHosts(),
		RejectUnknownHosts:      n.cfg.RejectUnknownHosts,
		HasTenants:              func() bool { return n.raftGroups.Machine().HasKeyspaces() },
		MaxRequestBytes:         int(n.cfg.MaxRequestBytes),
		MaxTxnOps:               int(n.cfg.MaxTxnOps),
		QuotaBytes:              n.cfg.QuotaBackendBytes,
		QuotaProtection:         n.cfg.QuotaProtection,
		RequestBudgetBytes:      n.resourceBudgets.InFlightRequestBudgetBytes(),
		ResponseBudgetBytes:     n.resourceBudgets.UnreadResponseBudgetBytes(),
		MaxWriteResponseBytes:   n.resourceBudgets.MaxWriteResponseBytes(),
		MaxRangeResponseBytes:   n.resourceBudgets.MaxRangeResponseBytes(),
		MaxConcurrentStreams:    n.cfg.MaxConcurrentStreams,
		KeepAliveMinTime:        n.cfg.KeepAliveMinTime,
		SlowRequestThreshold:    n.cfg.SlowRequestThreshold,
		AuditLog:                n.auditLog,
		NotServingDuringDefrag:  n.cfg.FeatureGates.Enabled(config.StopGRPCServiceOnDefrag),
		EnableLatencyHistograms: n.cfg.MetricsLevel == "extensive",
		MinLeaseTTLSeconds:      n.cfg.MinLeaseTTLSeconds(),
		ServingState:            n.raftGroups.ServingState,
		RedirectClients:         n.cfg.RedirectClients,
		LeaderLossTimeout:       3 * time.Duration(n.cfg.ElectionTimeoutMillis) * time.Millisecond,
		SnapshotUploadDir:       n.dataDir.TmpPath(),
		CheckFreeSpace:          n.resourceBudgets.CheckFreeSpace,
		ClusterStartUnixMillis:  n.dataDir.Metadata().ClusterStartUnixMillis,
		MemberSettingsSummary:   n.cfg.ResourceSettingsJSON(),
		CallPeerTop:             n.callPeerTop,
		IsAutoCompacted:         n.isAutoCompacted,
		MetricsRegistry:         n.metrics.Registry,
		Logger:                  n.cfg.Logger,
	}
	if n.cfg.AdminCAFile != "" {
		o.HasAdminCertificate = t.IsAdministrator
	}
	if o.KeepAliveMinTime <= 0 {
		o.KeepAliveMinTime = defaultKeepAliveMinTime
	}
	if n.cfg.KeepAliveInterval > 0 && n.cfg.KeepAliveTimeout > 0 {
		o.KeepAliveInterval = n.cfg.KeepAliveInterval
		o.KeepAliveTimeout = n.cfg.KeepAliveTimeout
	}
	return o, err
}

// defaultKeepAliveMinTime is the minimum interval between a client's keepalive pings if none is configured.
// As in etcd, it is gRPC's default.
const defaultKeepAliveMinTime = 5 * time.Minute

func (n *Node) authOptions() (authz.Options, error) {
	scheme, err := auth.ParseTokenScheme(n.cfg.AuthToken)
	if err != nil {
		return authz.Options{}, fmt.Errorf("--auth-token: %w", err)
	}
	return authz.Options{
		TokenScheme: scheme, BcryptCost: int(min(n.cfg.BcryptCost, bcryptCostCap)), ClientCertAuth: n.cfg.ClientTLS.ClientCertAuth,
	}, nil
}

// bcryptCostCap limits the configured bcrypt cost, so that converting it to int cannot overflow. It is higher
// than any valid cost, so it does not affect valid settings.
const bcryptCostCap = 1000
