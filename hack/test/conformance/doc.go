// Command conformance runs upstream test suites against a server binary: etcd's own (module
// go.etcd.io/etcd/tests/v3) and those of the Kubernetes storage layer (module k8s.io/apiserver). `make
// conformance` runs it.
//
// The modules are downloaded with the go command, at pinned versions with verified checksums. They are copied
// to the cache, patched (see edit.go) and compiled. Each top-level test runs in a separate process with its
// own network, PID, IPC and mount namespaces. This lets tests with fixed ports run in parallel, kills leaked
// processes when their test exits, and confines a panic to one test. A failed test is retried once. The
// Kubernetes suites keep their data on a tmpfs, and etcd's keep theirs on disk.
//
// left-out.txt lists the tests that are excluded or allowed to fail, each with a reason. All other tests must
// pass. The run also fails if an unlisted test skips itself, if a listed name matches no test, or if the
// number of tests in a suite differs from the count in suites.go.
//
// With -keyspace, the suites connect to a keyspace by its host name while other keyspaces are under load (see
// keyspace.go). left-out-keyspace.txt lists the tests that do not apply in that mode.
package main
