// Package member runs real clusters for tests. Each member is a server process that can be killed, paused and
// restarted. The tests of server/cmd/metastore and server/test/system use this package; production code must
// not.
package member
