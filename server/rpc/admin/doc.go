// Package admin implements MetaStore's own gRPC services for cluster administrators: Keyspaces, Groups and
// Upgrades.
//
// The services run on the endpoint of the default keyspace. The one exception is Import, which a tenant may
// call on its own endpoint to restore its keyspace (tenant_restore.go).
//
// Package rpc registers the services, and package dispatch enforces each method's policy. Handlers of
// the short RPCs rely on that for authorization. Long-running RPCs authorize the caller again at each
// step, because permissions and CAs can change meanwhile. DefaultKeyspaceServer and TenantServer are the
// parts of rpc that the handlers use, and KeyspaceCatalog carries out the changes across the Raft groups.
package admin
