// Package auth implements users, roles, permissions and authentication tokens, with the semantics of etcd
// v3.7.3.
//
// A State is immutable. A change returns a new State and stages its rows in an engine batch, so readers need
// no lock and always see one auth revision. A request needs permission for its whole key range, which may be
// covered by several of the user's roles together. Passwords are stored only as bcrypt hashes. The proposing
// member computes the hash, because hashing is slow and salted, so members would not agree on the result.
//
// State is replicated, and its changes do not read the clock. Simple tokens are not persisted: each member
// keeps the tokens whose commands it has applied, until it restarts or they go unused for their TTL. Package
// state makes the changes while applying entries; the RPC layer authenticates callers and authorizes reads.
package auth
