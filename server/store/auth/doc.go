// Package auth owns users, roles and their permissions, and the tokens of users who have given
// their password. The semantics are the same as in etcd v3.7.3.
//
// A State is immutable. A change makes a new one and stages its rows in an engine batch,
// so readers need no lock and see the users of one revision. A request needs permission
// for its whole range, which several roles of the user may give together. Passwords are
// stored only as bcrypt hashes. The member that proposes a change computes the hash, since
// that is slow and every member would get another one.
//
// State is replicated, and its changes read no clock. Tokens are not replicated: each
// member keeps the tokens that it has applied. It forgets them when it stops, or when
// they were not used for their time to live. Package state calls the changes while it
// applies; package rpc identifies callers and checks reads.
package auth
