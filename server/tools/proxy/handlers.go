package proxy

import (
	"net/http"
	"net/http/pprof"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy"
	"go.uber.org/zap"
)

// healthAndMetricsHandlers serves the HTTP health and metrics endpoints of the members and of the proxy itself.
type healthAndMetricsHandlers struct {
	lg                              *zap.Logger
	memberClient, proxyHealthClient *clientv3.Client
	metricsClient                   *http.Client
}

func (h *healthAndMetricsHandlers) newHealthAndMetricsMux() *http.ServeMux {
	mux := http.NewServeMux()
	grpcproxy.HandleMetrics(mux, h.metricsClient, h.memberClient.Endpoints())
	grpcproxy.HandleHealth(h.lg, mux, h.memberClient)
	grpcproxy.HandleProxyMetrics(mux)
	grpcproxy.HandleProxyHealth(h.lg, mux, h.proxyHealthClient)
	return mux
}

func (h *healthAndMetricsHandlers) newClientMux(profiles bool) *http.ServeMux {
	mux := h.newHealthAndMetricsMux()
	if profiles {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return mux
}
