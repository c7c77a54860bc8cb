package call

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// Client says who sent a request. For the JSON gateway, that is the HTTP client. All fields are untrusted
// text of any length.
type Client struct {
	// User is the name that a token or certificate proves while authentication is enabled.
	User string
	// CommonName is that of the verified client certificate, even if authentication is disabled.
	CommonName string
	// Keyspace is the keyspace whose users and CAs vouch for these names. For a cluster administrator who selects
	// a tenant with a header, it is the default keyspace.
	Keyspace           string
	Address, UserAgent string
	ViaGateway         bool
}

// Name returns the client's identity, or "" if the client is anonymous.
func (c Client) Name() string { return cmp.Or(c.User, c.CommonName) }

// A standby has the credentials of a cluster administrator, but none for the keyspaces that it follows. It sends
// their requests to the default keyspace's endpoints, with metastorepb.KeyspaceHeader. For such an RPC, the check
// of the keyspace's client certificate is replaced with the check for a cluster administrator, who then acts as
// the keyspace's root user.

// HasKeyspaceHeader reports whether an RPC has metastorepb.KeyspaceHeader.
func HasKeyspaceHeader(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, metastorepb.KeyspaceHeader)) > 0
}

// HasAdminUserAgent reports whether the caller claims to be a replica or another of MetaStore's own clients. Anyone can
// make that claim, so it must not lift a limit.
func HasAdminUserAgent(ctx context.Context) bool {
	agent := metadata.ValueFromIncomingContext(ctx, "user-agent")
	return len(agent) > 0 && strings.HasPrefix(agent[0], metastorepb.AdminUserAgent)
}

// IsFromGateway reports whether an RPC comes from the JSON gateway.
func IsFromGateway(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && httpapi.IsGatewayPeer(p)
}

// OnceString keeps the first non-empty string that is stored. It neither allocates nor locks, and is safe for
// concurrent use.
type OnceString struct {
	claimed, ready atomic.Bool
	value          string
}

// Store sets the string, unless value is empty or the string is already set.
func (o *OnceString) Store(value string) {
	if value != "" && !o.claimed.Load() && o.claimed.CompareAndSwap(false, true) {
		o.value = value
		o.ready.Store(true)
	}
}

// Load returns the string, or "" if none was stored.
func (o *OnceString) Load() string {
	if !o.ready.Load() {
		return ""
	}
	return o.value
}
