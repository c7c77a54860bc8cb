// Command conformance tests a server binary with test suites that were not written
// here: etcd's own (module go.etcd.io/etcd/tests/v3) and the suites of Kubernetes'
// storage layer (module k8s.io/apiserver). `make conformance` runs it.
//
// The modules come through the ordinary Go client, at pinned versions whose hashes are
// checked. Copies of them in the cache are edited by script (edit.go) and compiled.
// Each top-level test runs by itself, in its own network, process, IPC and mount
// namespaces: tests with fixed ports can run side by side, a leaked process ends with
// its test, and a panic fails one test only. A test that fails gets one more try.
//
// left-out.txt lists the tests that are left out, each with its reason. All others have
// to pass. The run also fails if a test skips itself and is not listed, if a listed
// name matches no test, or if a suite has another number of tests than suites.go says.
//
// With -keyspace, the suites use a keyspace by its host name while other keyspaces are
// busy (keyspace.go). left-out-keyspace.txt lists the tests that make no sense there.
package main
