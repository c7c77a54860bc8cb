package goheap

// Tune starts tuning the garbage collector and huge pages, and must be called once, at process startup.
// limitBytes is the heap limit, or 0 for no limit. Call started when the member begins serving, and stop to
// end the tuning.
func Tune(limitBytes int64) (started, stop func()) { return startGCPacer(limitBytes) }
