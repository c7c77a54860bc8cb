// Package processors lets a member use one processor while that is enough.
//
// When a goroutine wakes another one, Go also wakes a thread on an idle processor to look for work. With few
// requests, these threads take longer than the requests. One processor saves a fifth to a third of the CPU
// for up to 64 clients that write. To measure that, set GOMAXPROCS to the number of processors, and compare:
//
//	make bench WORKLOAD=put-1,put-64,txn-64,put-steady DISK=disk
//
// A member uses all processors when long work begins (pace.Step), within 100 ms after requests queue up, and
// after one processor has been nearly full for a second. So it is not held on one processor of a large machine.
//
// This is a setting of the whole process, so only the program may use the package.
package processors
