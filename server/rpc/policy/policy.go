// Package policy is the table that says who may call each gRPC method, when a member serves it, and how it is
// audited. Package dispatch enforces the table.
package policy

// Row says who may call a gRPC method, and when a member serves it. It is a row of ByMethod. The
// zero value denies every call.
type Row struct {
	// Caller says who may call the method while authentication is enabled.
	Caller CallerRule
	// AnyUserIf selects the requests for which AnyUser replaces Caller.
	AnyUserIf RequestFilter
	// AdminCA restricts the method to cluster administrators in the default keyspace, if
	// --admin-trusted-ca-file is set.
	AdminCA bool
	// Tenants is set if the method is also served in keyspaces other than the default one. A method that changes
	// or reveals the cluster must not be.
	Tenants bool
	// Learner selects the requests that a learner serves.
	Learner RequestFilter
	// BeforeCatchUp says what a restarted member does with a call until it has caught up.
	BeforeCatchUp CatchUpRule
	// Redirect selects the requests that a member sends elsewhere while it cannot serve. They must need a leader, and
	// must not be about this member. Unlike the other filters, it gets the request of a stream that has only one.
	Redirect RequestFilter
	// Repeatable is set for a redirected method if etcd's Go client also repeats it after a timeout.
	Repeatable bool
	// Data says which of the keyspace's data the method uses.
	Data DataKind
	// Audit says how requests are recorded. Without it, the method denies every call.
	Audit AuditRule

	// ReadOnly selects the requests that only read keys. The server may replace their successful response with an
	// error. It must never do so for a write, because the client would wrongly conclude that nothing changed.
	ReadOnly RequestFilter
	// ManyKeys selects the requests whose response can contain many keys. They wait while a tenant is over its
	// rate limit because of large responses.
	ManyKeys RequestFilter
	// CopiesAuthStore is set if applying the request copies all users and roles, for whose size a tenant's rate
	// limiter then charges.
	CopiesAuthStore bool
	// ReplicaControl selects the requests with which a replica connects to its source and changes its fence. A
	// tenant's rate limiter keeps them apart from other requests. It must not select requests that a replica forwards.
	ReplicaControl RequestFilter
	// OnlyWaits is set if the method takes as long as its caller asks, so that it is neither slow nor a load.
	OnlyWaits bool
	// SendTimeout resets a stream whose client stops reading, as is done for every unary RPC.
	SendTimeout bool
}

// CallerRule says who may call a method.
type CallerRule uint8

const (
	// Nobody denies every call, even while authentication is disabled.
	Nobody CallerRule = iota
	// RootRole requires a user of the keyspace who has the root role.
	RootRole
	// AnyUser requires an authenticated user. The handler may require more.
	AnyUser
	// Anyone requires no credentials.
	Anyone
	// CheckedByHandler leaves the check to the handler, because the permission depends on the request, or because
	// another error takes precedence, as in etcd.
	CheckedByHandler
	// CheckedOnApply leaves the check to the state machine, which receives the caller's identity with the command.
	CheckedOnApply
)

// CatchUpRule says what a restarted member does with a call until it has caught up. Until then, its state may
// lack writes that it acknowledged before the restart, including changes to users and permissions.
type CatchUpRule uint8

const (
	WaitForCatchUp CatchUpRule = iota
	// ServeAtOnce is for methods that do not depend on the member's state.
	ServeAtOnce
	// FailWithStatusHeaders fails with "no leader", but reports the member's Raft log in the response headers.
	FailWithStatusHeaders
)

// DataKind says which of a keyspace's data a method uses. That decides whether the caller's host name must be
// known (see package dispatch), and how a linearizable read is served in a replica or a fenced keyspace:
//
//	           unknown host         replica                fenced
//	NoData     served               served                 served
//	KeyData    logged or rejected   waits for the source   fails
//	LeaseData  logged or rejected   waits for the source   served
//
// A fenced keyspace misses the writes to its promoted replica, but that replica reads its leases to finish the
// promotion.
type DataKind uint8

const (
	// NoData is for administration and health checks, which must work with any address and must not depend on
	// another cluster.
	NoData DataKind = iota
	KeyData
	LeaseData
)

// RequestFilter selects some of a method's requests. A nil filter selects none. The request of a streaming method
// is nil, because streams are admitted before their first message.
type RequestFilter func(request any) bool

// Matches reports whether the filter selects a request.
func (f RequestFilter) Matches(request any) bool { return f != nil && f(request) }
