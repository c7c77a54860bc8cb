// Package audit writes the audit log: one line of JSON, an Entry, for each recorded request.
//
// A request only appends its Entry to a bounded queue, and one goroutine encodes and writes. If the output is slow
// or fails, entries are dropped and counted. Failing the requests instead would let a full log disk stop a control
// plane. A line such as {"time":"...","dropped":3} then reports the gap.
//
// Package recorder decides which level a request has, and describes it.
package audit
