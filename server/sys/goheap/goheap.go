package goheap

// Tune is called once, when the program starts. limitBytes is the limit of the heap, 0 if
// there is none. started is to be called when the member serves. stop ends the pacing of the
// garbage collector.
func Tune(limitBytes int64) (started, stop func()) { return pace(limitBytes) }
