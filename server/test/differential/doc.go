// Package differential sends the same requests to a real etcd and to one member per storage engine, and
// checks that the responses are the same. It covers a long random workload, malformed requests, and raw HTTP
// and TLS traffic.
//
// The package contains only tests. All servers run in the test process, with their data directories on tmpfs
// where it is available.
package differential
