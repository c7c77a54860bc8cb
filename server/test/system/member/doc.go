// Package member runs members of real clusters for tests: each is a process of
// the server, which can be killed, stopped and started again. server/cmd/metastore
// and server/test/system use it; no production code may.
package member
