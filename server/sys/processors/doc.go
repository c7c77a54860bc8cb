// Package processors runs a member with GOMAXPROCS=1 while one CPU is enough, and tells package pace when
// the CPUs are contended.
//
// When a goroutine wakes another one, the Go scheduler also wakes a thread on an idle CPU to look for work.
// Under light load, these threads use more CPU than the requests do. GOMAXPROCS=1 saves a fifth to a third of
// the CPU for up to 64 writing clients. To measure this, set GOMAXPROCS to the number of CPUs and compare:
//
//	make bench WORKLOAD=put-1,put-64,txn-64,put-steady DISK=disk
//
// A member switches to all CPUs when a long-running task starts (see package pace), within 100 ms after
// requests start to queue, and after one CPU has been nearly saturated for a second. So a busy member is
// never confined to one CPU of a large machine.
//
// GOMAXPROCS is process-wide, so only the main package may use this package.
package processors
