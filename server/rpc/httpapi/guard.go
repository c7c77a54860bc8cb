package httpapi

import (
	"fmt"
	"net/http"
	"slices"

	"go.etcd.io/etcd/pkg/v3/httputil"
)

// HostAndCORSOptions configures which HTTP requests WithHostAndCORSChecks accepts.
type HostAndCORSOptions struct {
	// AllowedCORSOrigins lists the allowed browser origins. An empty list or "*" allows all.
	AllowedCORSOrigins []string
	// HostWhitelist lists the host names that plaintext requests may use, to prevent DNS rebinding attacks.
	// An empty list or "*" allows all.
	HostWhitelist []string
}

// WithHostAndCORSChecks returns a handler that enforces the host whitelist and sets CORS headers before it calls next.
func (e *Endpoints) WithHostAndCORSChecks(next http.Handler, o HostAndCORSOptions) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil {
			if host := httputil.GetHostname(r); !isInAllowList(o.HostWhitelist, host) && !e.opts.IsKeyspaceHost(host) {
				e.opts.Logger.Warn("rejecting HTTP request to prevent DNS rebinding attacks", "host", host)
				http.Error(w, dnsRebindingErrorText(host), http.StatusMisdirectedRequest)
				return
			}
		}
		if origin := allowedOrigin(o.AllowedCORSOrigins, r); origin != "" {
			w.Header().Add("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
			w.Header().Add("Access-Control-Allow-Origin", origin)
			w.Header().Add("Access-Control-Allow-Headers", "accept, content-type, authorization")
		}
		if r.Method == http.MethodOptions {
			w.WriteHeader(http.StatusOK)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isInAllowList reports whether a list contains the name or allows all names.
func isInAllowList(list []string, name string) bool {
	return len(list) == 0 || slices.Contains(list, "*") || slices.Contains(list, name)
}

// allowedOrigin returns the value for Access-Control-Allow-Origin, or "" if the request's origin is not
// allowed.
func allowedOrigin(cors []string, r *http.Request) string {
	if isInAllowList(cors, "*") {
		return "*"
	}
	if origin := r.Header.Get("Origin"); isInAllowList(cors, origin) {
		return origin
	}
	return ""
}

func dnsRebindingErrorText(host string) string {
	return fmt.Sprintf(`
This member received your request, but does not recognize the name in its Host header.

To fix this, either:
- use TLS, which allows any host name; or
- add the name to the whitelist, for example with --host-whitelist %q.

This check prevents DNS rebinding attacks (CVE-2018-5702).
`, host)
}
