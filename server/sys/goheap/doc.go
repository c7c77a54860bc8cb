// Package goheap tunes a member's Go heap: when it is garbage-collected, how much memory it may use, and how
// much of it is backed by huge pages. It also returns memory to the OS when the member is idle. Tune changes
// process-wide settings, so only the main package, and benchmarks that imitate it, may call it.
package goheap
