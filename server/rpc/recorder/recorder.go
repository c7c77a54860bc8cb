// Package recorder records finished requests: in the audit log, in the logs of slow requests and security changes, and
// in the samples of package top. It knows a request only as a Request value.
package recorder

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/policy"
	"metastore.io/metastore/server/rpc/top"
)

// Options holds the outputs of a Recorder.
type Options struct {
	// AuditLog may be nil.
	AuditLog *audit.Log
	Logger   *slog.Logger
	Top      *top.Collector
}

// Recorder records the requests of all keyspaces. It is safe for concurrent use.
type Recorder struct {
	opts         Options
	failedLogins *failedLoginLimiter
}

// New returns a member's Recorder.
func New(o Options) *Recorder { return &Recorder{opts: o, failedLogins: newFailedLoginLimiter()} }

// Record is the one place through which every finished request passes. It may run on the goroutine that
// reads a connection or applies Raft entries, so it must not block. An output that is disabled must not
// allocate or lock.
func (rec *Recorder) Record(r Request) {
	rec.auditRequest(r)
	if m := r.Metadata.Method; !m.IsStream && !m.OnlyWaits {
		rec.logRequestStats(r)
	}
	if rec.opts.Top.IsSampling() && !r.Metadata.Method.OnlyWaits {
		rec.sampleRequest(r)
	}
}

// auditRequest records a request in the audit log and the ordinary log, as its method's policy.AuditRule requires.
func (rec *Recorder) auditRequest(r Request) {
	rule := &r.Metadata.Method.Audit
	if rule.Level != audit.Admin && !rec.opts.AuditLog.Records(rule.Level) {
		return
	}
	if rule.Reads.Matches(r.Request) {
		rule = &policy.AuditRead
	}
	if rule.Event != "" || rule.IsLogin {
		rec.logSecurityEvent(r, rule)
	}
	if rec.opts.AuditLog.Records(rule.Level) {
		rec.recordAuditEntry(r, rule)
	}
}

// refusedHTTPMethod stands for a request to the JSON gateway that is refused before it becomes an RPC. That RPC may
// have been administrative.
var refusedHTTPMethod = call.Method{
	Row: policy.Row{Audit: policy.AuditAdmin}, FullName: "HTTP", IsStream: true,
}

// RecordGatewayRefusal records a request of refusedHTTPMethod. h names the keyspace that its host selects.
func (rec *Recorder) RecordGatewayRefusal(r *http.Request, h *call.Metadata, users Users, err error) {
	h.Method = &refusedHTTPMethod
	h.RouteErr = err
	finished := Request{Ctx: context.Background(), Users: users, Metadata: h, Request: r, Err: err, StartTime: time.Now()}
	h.Client.Store(&call.Client{
		CommonName: httpapi.VerifiedCommonName(r.TLS),
		Keyspace:   finished.keyspace(),
		Address:    r.RemoteAddr,
		UserAgent:  r.UserAgent(),
		ViaGateway: true,
	})
	rec.Record(finished)
}
