package policy

import (
	"metastore.io/metastore/server/rpc/audit"
)

// AuditRule says how the requests to a method are recorded. A method with the zero value denies every call.
type AuditRule struct {
	Level audit.Level
	// Event, if not empty, is the message with which the ordinary log reports a successful request. It is etcd's
	// text where etcd has one.
	Event string
	// IsLogin is set if the ordinary log reports a failed request as a failed login.
	IsLogin bool
	// Reads selects the requests for which AuditRead applies instead.
	Reads RequestFilter
}

var (
	AuditRead  = AuditRule{Level: audit.All}
	AuditWrite = AuditRule{Level: audit.Writes}
	AuditAdmin = AuditRule{Level: audit.Admin}
	AuditLogin = AuditRule{Level: audit.Admin, IsLogin: true}
)

// auditEvent returns the rule for a security change, which the ordinary log reports too.
func auditEvent(message string) AuditRule { return AuditRule{Level: audit.Admin, Event: message} }

// unless returns the rule for a method that only reads if the filter selects the request.
func (a AuditRule) unless(reads RequestFilter) AuditRule {
	a.Reads = reads
	return a
}
