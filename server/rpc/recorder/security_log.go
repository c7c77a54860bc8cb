package recorder

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"

	"metastore.io/metastore/server/rpc/policy"
)

// A member logs failedLoginBurst failed logins at once, and then one per failedLoginInterval.
const failedLoginBurst, failedLoginInterval = 20, 5 * time.Second

// failedLoginLimiter keeps clients without credentials from flooding the log. All keyspaces share one.
type failedLoginLimiter struct {
	limiter *rate.Limiter
	// suppressed counts the failed logins since the last one that was logged.
	suppressed atomic.Int64
}

func newFailedLoginLimiter() *failedLoginLimiter {
	return &failedLoginLimiter{limiter: rate.NewLimiter(rate.Every(failedLoginInterval), failedLoginBurst)}
}

// logSecurityEvent logs a security change or a failed login. These RPCs run on their own goroutines, so the logger
// may block briefly.
func (rec *Recorder) logSecurityEvent(r Request, rule *policy.AuditRule) {
	switch {
	case rule.IsLogin && r.isRejectedLogin():
		if !rec.failedLogins.limiter.Allow() {
			rec.failedLogins.suppressed.Add(1)
			return
		}
		rec.opts.Logger.Warn("invalid authentication was requested", "user", r.details()["user-name"],
			"error", cmp.Or(fixedErrorText(r.Err), r.code().String()),
			"keyspace", truncateForLog(r.keyspace()), "remote", r.client().Address,
			"suppressed", rec.failedLogins.suppressed.Swap(0))
	case rule.Event == "":
	case r.Err == nil:
		rec.opts.Logger.Info(rule.Event, r.securityLogFields()...)
	case r.code() == codes.Canceled, r.code() == codes.DeadlineExceeded:
		// A client could otherwise hide a change by not waiting for its response.
		if r.client().Name() != "" || !r.Users.IsEnabled() {
			rec.opts.Logger.Warn("a security change was interrupted, and may have taken effect",
				append(r.securityLogFields(), "method", r.Metadata.Method.FullName)...)
		}
	}
}

// isRejectedLogin reports whether a login failed because of its credentials.
func (r Request) isRejectedLogin() bool {
	code := r.code()
	return (code == codes.InvalidArgument || code == codes.Unknown)
}

func (r Request) securityLogFields() (fields []any) {
	details := r.details()
	client := r.client()
	for _, name := range slices.Sorted(maps.Keys(details)) {
		fields = append(fields, name, details[name])
	}
	return append(fields, "keyspace", truncateForLog(r.keyspace()), "requested-by", truncateForLog(client.Name()),
		"remote", client.Address)
}
