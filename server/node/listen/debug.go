package listen

import (
	"net/http"
	"net/http/pprof"

	"golang.org/x/net/trace"

	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/rpc/httpapi"
)

// addProfiles registers the pprof handlers.
func addProfiles(mux *http.ServeMux) {
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
}

// addTraces registers the pages that show recent requests and events.
func addTraces(mux *http.ServeMux) {
	mux.HandleFunc("/debug/requests", func(w http.ResponseWriter, r *http.Request) { trace.Render(w, r, true) })
	mux.HandleFunc("/debug/events", func(w http.ResponseWriter, r *http.Request) { trace.RenderEvents(w, r, true) })
}

// clientHandler returns the HTTP handler for the client URLs.
func (s *Servers) clientHandler(api *rpc.Server) http.Handler {
	mux := http.NewServeMux()
	if s.gateway != nil {
		mux.Handle("/v3/", s.gateway)
		mux.Handle("/v3beta/", s.gateway)
	}
	if s.cfg.EnablePprof || s.cfg.Debug {
		addProfiles(mux)
	}
	if s.cfg.Debug {
		addTraces(mux)
	}
	mux.Handle("/", api.HTTPHandler())
	return api.Guard(api.RouteByHost(mux, s.gateway), httpapi.GuardOptions{CORS: s.cfg.CORS, HostWhitelist: s.cfg.HostWhitelist})
}
