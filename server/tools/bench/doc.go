// Package bench is a load generator for servers that implement the etcd v3 API.
//
// A scenario defines the workload of a run. Most scenarios are closed loops: each worker sends its next
// request after it has verified the previous response. Requests depend only on the seed, so two servers under
// comparison receive the same ones. Both incorrect responses and failed requests count as errors.
//
// There are two clients. The one in server/tools/bench/lean uses so little CPU that it does not mask the
// server's performance; clientv3 is the one that applications use. The load generator measures its own CPU
// time and that of servers on the same machine.
//
// The package does not depend on any MetaStore server code, so it treats etcd and MetaStore alike.
package bench
