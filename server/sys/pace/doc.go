// Package pace makes background work yield to client requests. Examples are streaming a snapshot to a client,
// and replaying history for a watcher that is far behind.
//
// There is one rule. Work runs at full speed unless it competes with requests for a resource. While it does,
// it pauses between its steps, but keeps a fifth of the time, so that it always finishes.
//
// The resource is usually the CPUs. Package processors detects contention for them, and only in the server's
// binary, so the simulator and other tests do not depend on the load of their machine. All tasks share the
// guaranteed time, a fifth of each CPU, in FIFO order. A fixed share per task would waste the CPUs of a large
// machine, and would let many tasks saturate a small one. The exception is NewForResourceHolder.
//
// Any package may use pace. It imports no other server package and starts no goroutines.
package pace
