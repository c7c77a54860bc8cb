package goheap

// Tune must be called once, at process startup. limitBytes is the heap limit, or 0 for no limit. Call started
// when the member begins serving, and stop to stop tuning the garbage collector.
func Tune(limitBytes int64) (started, stop func()) { return startGCPacer(limitBytes) }
