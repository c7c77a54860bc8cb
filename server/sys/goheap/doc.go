// Package goheap decides when the Go heap of a member is garbage-collected, how much
// memory it may take, and how much of it lies in huge pages. It also gives back memory that
// an idle member does not need. It changes settings of the whole process, so only the
// program and benchmarks that imitate it may call it.
package goheap
