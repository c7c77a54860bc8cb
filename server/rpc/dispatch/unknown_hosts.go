package dispatch

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/httpapi"
)

// Some clients and proxies replace the host name that they were given with an IP address or a name of their own.
// Their requests reach the default keyspace, where tenants would share data unnoticed. A member with keyspace
// domains therefore logs, and optionally rejects, requests for the default keyspace's data under a host that is
// not in Options.DefaultKeyspaceHosts.
//
// This detects misconfiguration and is no access control: a client can send any host name.

const (
	// A member warns about at most maxUnknownHostWarnings clients per unknownHostWarningInterval, once each.
	maxUnknownHostWarnings     = 32
	unknownHostWarningInterval = time.Hour
	// maxHostBytes is the length of the longest DNS name. Longer hosts are truncated in logs and errors.
	maxHostBytes = 253
	// healthProbeKey is the key that `etcdctl endpoint health` reads.
	healthProbeKey = "health"
)

// findUnknownHostCaller returns the caller of an RPC to the default keyspace, or nil if its host is known or
// does not matter. Administration must work with any address, so MetaStore's own tools are exempt.
func (d *Dispatcher) findUnknownHostCaller(ctx context.Context) *call.UnknownHostCaller {
	if len(d.keyspaceDomains) == 0 {
		return nil
	}
	host, remoteAddr := httpapi.RequestOrigin(ctx)
	host = hostWithoutPort(host)
	known := d.opts.DefaultKeyspaceHosts
	if slices.ContainsFunc(known, func(p string) bool { return matchesHost(p, host) }) {
		return nil
	}
	if call.HasAdminUserAgent(ctx) {
		return nil
	}
	return &call.UnknownHostCaller{Host: strings.Clone(host[:min(len(host), maxHostBytes)]), RemoteAddr: remoteAddr}
}

// admitUnknownHostCaller logs the caller, and returns an error if such callers are rejected. request is nil for a
// stream.
func (d *Dispatcher) admitUnknownHostCaller(c *call.UnknownHostCaller, request any) error {
	if get, ok := request.(*pb.RangeRequest); ok && string(get.Key) == healthProbeKey && len(get.RangeEnd) == 0 {
		return nil
	}
	o := &d.opts
	if !c.Reported.Load() && d.logsUnknownHosts() {
		c.Reported.Store(true)
		d.unknownHostWarnings.warn(o.Logger, c, o.RejectUnknownHosts)
	}
	if !o.RejectUnknownHosts {
		return nil
	}
	return status.Errorf(codes.PermissionDenied, "the request's host %q selects no keyspace; send NAME.%s for the "+
		"keyspace NAME, or a host in --default-keyspace-hosts for the default keyspace", c.Host, o.KeyspaceDomains[0])
}

// logsUnknownHosts is false while such a caller is served, and cannot have meant a tenant.
func (d *Dispatcher) logsUnknownHosts() bool {
	if d.opts.RejectUnknownHosts {
		return true
	}
	return d.opts.HasTenants != nil && d.opts.HasTenants()
}

func hostWithoutPort(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.TrimRight(strings.Trim(host, "[]"), ".")
}

// matchesHost reports whether host equals pattern, or is below DOMAIN if pattern is *.DOMAIN.
func matchesHost(pattern, host string) bool {
	if suffix, ok := strings.CutPrefix(pattern, "*"); ok && len(host) > len(suffix) {
		return strings.EqualFold(host[len(host)-len(suffix):], suffix)
	}
	return strings.EqualFold(host, pattern)
}

// unknownHostWarnings limits the warnings about unknown hosts. The zero value is ready to use.
type unknownHostWarnings struct {
	mu            sync.Mutex
	intervalStart time.Time
	// warned holds the IP address and host of each client that was logged since intervalStart.
	warned map[[2]string]bool
}

func (w *unknownHostWarnings) warn(log *slog.Logger, c *call.UnknownHostCaller, rejected bool) {
	if w.isDue([2]string{hostWithoutPort(c.RemoteAddr), c.Host}) {
		log.Warn("a client addressed the default keyspace under an unknown host; a tenant's client must send its "+
			"keyspace's host name, and other hosts belong in --default-keyspace-hosts",
			"remote-addr", c.RemoteAddr, "host", c.Host, "rejected", rejected)
	}
}

func (w *unknownHostWarnings) isDue(client [2]string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.intervalStart) >= unknownHostWarningInterval {
		w.intervalStart = time.Now()
		w.warned = map[[2]string]bool{}
	}
	if w.warned[client] || len(w.warned) >= maxUnknownHostWarnings {
		return false
	}
	w.warned[client] = true
	return true
}
