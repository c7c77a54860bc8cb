// Package system tests whole clusters of real server processes. It covers membership changes, authentication
// and corruption checks, and behavior under faults: members are killed, paused or partitioned, lose power,
// run out of disk space, fall behind, are upgraded, or are overloaded. Meanwhile, clients record their
// histories, which are checked for linearizability.
//
// "make test-system" runs a short version of each test. "make faults", "make overload", "make large" and
// "make upgrade-test" run much longer ones.
//
// The package contains only tests. Package member runs the processes.
package system
