package proxy

import (
	"net/http"
	"net/http/pprof"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy"
	"go.uber.org/zap"
)

// handlers serves the HTTP health and metrics endpoints of the members and of the proxy itself.
type handlers struct {
	lg                 *zap.Logger
	client, selfClient *clientv3.Client
	metricsClient      *http.Client
}

func (h *handlers) healthAndMetricsMux() *http.ServeMux {
	mux := http.NewServeMux()
	grpcproxy.HandleMetrics(mux, h.metricsClient, h.client.Endpoints())
	grpcproxy.HandleHealth(h.lg, mux, h.client)
	grpcproxy.HandleProxyMetrics(mux)
	grpcproxy.HandleProxyHealth(h.lg, mux, h.selfClient)
	return mux
}

func (h *handlers) clientMux(profiles bool) *http.ServeMux {
	mux := h.healthAndMetricsMux()
	if profiles {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return mux
}
