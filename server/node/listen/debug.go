package listen

import (
	"net/http"
	"net/http/pprof"

	"golang.org/x/net/trace"

	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/rpc/httpapi"
)

func registerPprofHandlers(mux *http.ServeMux) {
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
}

// registerTraceHandlers registers the debug pages of golang.org/x/net/trace, which show recent requests and
// events.
func registerTraceHandlers(mux *http.ServeMux) {
	mux.HandleFunc("/debug/requests", func(w http.ResponseWriter, r *http.Request) { trace.Render(w, r, true) })
	mux.HandleFunc("/debug/events", func(w http.ResponseWriter, r *http.Request) { trace.RenderEvents(w, r, true) })
}

// newClientHTTPHandler returns the HTTP handler for the client URLs.
func (s *Servers) newClientHTTPHandler(api *rpc.Server) http.Handler {
	mux := http.NewServeMux()
	if s.grpcGateway != nil {
		mux.Handle("/v3/", s.grpcGateway)
		mux.Handle("/v3beta/", s.grpcGateway)
	}
	if s.cfg.EnablePprof || s.cfg.EnableDebug {
		registerPprofHandlers(mux)
	}
	if s.cfg.EnableDebug {
		registerTraceHandlers(mux)
	}
	mux.Handle("/", api.HTTPHandler())
	return api.WithHostAndCORSChecks(api.RouteByHost(mux, s.grpcGateway),
		httpapi.HostAndCORSOptions{AllowedCORSOrigins: s.cfg.CORSOrigins, HostWhitelist: s.cfg.HostWhitelist})
}
