package dashboard

import (
	"bytes"
	"context"
	"crypto/tls"
	"embed"
	"html/template"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// minRefreshInterval is the minimum time between two polls of the cluster, regardless of the number of
// viewers.
const minRefreshInterval = time.Second

//go:embed page.html page.css page.js top.html usage.html
var embeddedAssets embed.FS

var pageTemplate = template.Must(template.ParseFS(embeddedAssets, "page.html", "top.html", "usage.html"))

// Options configures how a dashboard connects to its cluster, and which host names it serves.
type Options struct {
	// Client is the etcd client for the cluster, and must stay open until Dashboard.Close returns. TLS is the
	// client's TLS configuration, or nil if TLS is disabled.
	Client *clientv3.Client
	TLS    *tls.Config
	// AllowedHosts lists the values of the Host header that are accepted in addition to localhost and IP addresses.
	AllowedHosts []string
}

// Dashboard is the http.Handler that serves the page.
type Dashboard struct {
	allowedHosts []string
	mux          *http.ServeMux

	// pollLock guards the fields below. It is a channel rather than a mutex so that a canceled request can stop
	// waiting.
	pollLock chan struct{}
	poller   clusterPoller
	top      topSampler
	usage    usageFetcher
	// lastPoll is the most recent poll result, and cachedPage is its rendered page, which is served until
	// cachedPageExpiresAt.
	lastPoll            *pollResult
	cachedPage          []byte
	cachedPageExpiresAt time.Time
	closeOnce           sync.Once
}

// New creates a dashboard. It does not contact the cluster until the first request.
func New(o Options) *Dashboard {
	d := &Dashboard{allowedHosts: o.AllowedHosts, mux: http.NewServeMux(), pollLock: make(chan struct{}, 1), poller: clusterPoller{
		client: o.Client, seedEndpoints: o.Client.Endpoints(), urlScheme: "http", connByURL: map[string]*grpc.ClientConn{},
		httpClient: &http.Client{
			Transport:     &http.Transport{TLSClientConfig: o.TLS, IdleConnTimeout: time.Minute},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}}
	if o.TLS != nil {
		d.poller.urlScheme = "https"
	}
	d.mux.HandleFunc("GET /{$}", d.servePage)
	d.mux.Handle("GET /page.css", http.FileServerFS(embeddedAssets))
	d.mux.Handle("GET /page.js", http.FileServerFS(embeddedAssets))
	return d
}

// Close waits for a running poll and closes the connections to the members. No page is served afterwards.
func (d *Dashboard) Close() {
	d.closeOnce.Do(func() {
		d.pollLock <- struct{}{}
		d.top.close()
		d.usage.close()
		d.poller.closeConnsExcept(nil)
		d.poller.httpClient.CloseIdleConnections()
	})
}

// ServeHTTP implements http.Handler.
func (d *Dashboard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy",
		"default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; "+
			"form-action 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	if host := requestHost(r); !d.isAllowedHost(host) {
		http.Error(w, "The dashboard does not accept the host name "+host+
			". Use localhost or an IP address, or start it with --allow-host="+host+".", http.StatusForbidden)
		return
	}
	d.mux.ServeHTTP(w, r)
}

func requestHost(r *http.Request) string {
	if host, _, err := net.SplitHostPort(r.Host); err == nil {
		return host
	}
	return strings.Trim(r.Host, "[]")
}

// isAllowedHost rejects unknown host names. Otherwise any website could read the page through DNS rebinding.
func (d *Dashboard) isAllowedHost(host string) bool {
	return net.ParseIP(host) != nil || slices.ContainsFunc(append([]string{"localhost"}, d.allowedHosts...), func(name string) bool {
		return strings.EqualFold(name, host)
	})
}

func (d *Dashboard) servePage(w http.ResponseWriter, r *http.Request) {
	text, err := d.currentPage(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = w.Write(text) // A write error only means that the browser has disconnected.
}

func (d *Dashboard) currentPage(ctx context.Context) ([]byte, error) {
	select {
	case d.pollLock <- struct{}{}:
		defer func() { <-d.pollLock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if time.Now().Before(d.cachedPageExpiresAt) {
		return d.cachedPage, nil
	}
	// Finish the poll even if this request is canceled, because other requests share its result.
	now := d.poller.poll(context.WithoutCancel(ctx))
	var text bytes.Buffer
	view := buildPageView(now, d.lastPoll)
	view.Top = d.top.viewAndResample(now.mostUpToDateStatus)
	view.Usage = d.usage.viewAndRefresh(now.mostUpToDateStatus)
	if err := pageTemplate.Execute(&text, view); err != nil {
		return nil, err
	}
	d.lastPoll = now
	d.cachedPage = text.Bytes()
	d.cachedPageExpiresAt = time.Now().Add(minRefreshInterval)
	return d.cachedPage, nil
}
