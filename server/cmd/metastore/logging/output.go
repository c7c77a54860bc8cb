package logging

import (
	"io"
	"math"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// lineWriteTimeout is how long a logging call waits for its line to be written. Normally the line is
	// written immediately, so a crash loses no lines.
	lineWriteTimeout = 100 * time.Millisecond
	// maxQueuedBytes limits the queue of a blocked output. Further lines are dropped.
	maxQueuedBytes = 1 << 20
	// At process exit, Sync gives up after syncStallTimeout without progress, or after syncTimeout in total.
	syncStallTimeout, syncTimeout = 3 * time.Second, 20 * time.Second
	// partialWriteRetryDelay is the delay before retrying the rest of a partially written line.
	partialWriteRetryDelay = 50 * time.Millisecond
)

// queuedOutput writes lines to one log destination, in order. The destination may block, for example a pipe that
// nobody reads, a suspended terminal or a failed disk. Lines are then queued, and dropped once the queue is
// full, so that the server keeps running. The number of dropped lines is reported when writing resumes. All
// methods are safe for concurrent use.
type queuedOutput struct {
	w io.Writer
	// formatDropNotice formats the log line that reports how many lines were dropped.
	formatDropNotice func(dropped int) []byte

	mu          sync.Mutex
	queue       []queuedLine
	queuedBytes int
	// droppedLineCount counts the lines that were dropped since the last line was queued.
	droppedLineCount int
	// isWriterSlow is set when writing a line took longer than lineWriteTimeout. Until the queue is empty
	// again, logging calls then return without waiting for their lines to be written.
	isWriterSlow bool
	// isDrainingQueue is true while the drainQueue goroutine is running. That goroutine exits when the queue
	// is empty.
	isDrainingQueue    bool
	processedLineCount int

	// unreportedDropCount is the number of log lines that were dropped or could not be written, and have not
	// been reported in the log yet. Only the drainQueue goroutine accesses it.
	unreportedDropCount int
}

type queuedLine struct {
	text []byte
	// precedingDropCount is the number of log lines that were dropped just before this line because the queue
	// was full.
	precedingDropCount int
	done               chan struct{}
}

// Write queues one complete line. It never fails.
func (o *queuedOutput) Write(text []byte) (int, error) {
	l := queuedLine{text: slices.Clone(text), done: make(chan struct{})}
	if !o.enqueue(l, maxQueuedBytes) {
		return len(text), nil
	}
	timer := time.NewTimer(lineWriteTimeout)
	defer timer.Stop()
	select {
	case <-l.done:
	case <-timer.C:
		o.mu.Lock()
		o.isWriterSlow = o.isDrainingQueue
		o.mu.Unlock()
	}
	return len(text), nil
}

// WriteExitMessage queues the process's exit message, even if the queue is full.
func (o *queuedOutput) WriteExitMessage(text string) {
	o.enqueue(queuedLine{text: []byte(text), done: make(chan struct{})}, math.MaxInt)
}

// enqueue adds a line to the queue, or drops it if the queue would exceed limitBytes. It reports whether the
// caller should wait for the line to be written. After a drop, lines are accepted again only once the queue
// has drained to half the limit. Otherwise the log would alternate between single lines and warnings about
// dropped lines.
func (o *queuedOutput) enqueue(l queuedLine, limitBytes int) (wait bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.droppedLineCount > 0 {
		limitBytes /= 2
	}
	if o.queuedBytes > 0 && o.queuedBytes+len(l.text) > limitBytes {
		o.droppedLineCount++
		return false
	}
	l.precedingDropCount, o.droppedLineCount = o.droppedLineCount, 0
	o.queue = append(o.queue, l)
	o.queuedBytes += len(l.text)
	if !o.isDrainingQueue {
		o.isDrainingQueue = true
		go o.drainQueue()
	}
	return !o.isWriterSlow
}

func (o *queuedOutput) drainQueue() {
	for {
		l, ok := o.dequeue()
		if !ok {
			return
		}
		o.unreportedDropCount += l.precedingDropCount
		if o.unreportedDropCount > 0 && o.writeWholeLine(o.formatDropNotice(o.unreportedDropCount)) {
			o.unreportedDropCount = 0
		}
		if l.text != nil && !o.writeWholeLine(l.text) {
			o.unreportedDropCount++
		}
		o.mu.Lock()
		o.queuedBytes -= len(l.text)
		o.processedLineCount++
		o.mu.Unlock()
		close(l.done)
	}
}

// dequeue removes and returns the oldest queued line. If the queue is empty but lines have been dropped, it
// returns an entry with no text and only precedingDropCount set.
func (o *queuedOutput) dequeue() (l queuedLine, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case len(o.queue) > 0:
		l, o.queue = o.queue[0], o.queue[1:]
	case o.droppedLineCount > 0:
		l, o.droppedLineCount = queuedLine{precedingDropCount: o.droppedLineCount, done: make(chan struct{})}, 0
	default:
		o.queue, o.isDrainingQueue, o.isWriterSlow = nil, false, false
		return l, false
	}
	return l, true
}

// writeWholeLine writes either the whole line or nothing. After a partial write, it retries until the rest is written.
func (o *queuedOutput) writeWholeLine(text []byte) bool {
	waitForPipeSpace(o.w, len(text))
	n, err := o.w.Write(text)
	for partial := n > 0; err != nil && n < len(text); {
		if !partial {
			return false
		}
		time.Sleep(partialWriteRetryDelay)
		text = text[n:]
		n, err = o.w.Write(text)
	}
	return true
}

// Sync waits until all queued lines are written, within the limits of syncStallTimeout and syncTimeout.
func (o *queuedOutput) Sync() error {
	begin := time.Now()
	for last, since := 0, begin; time.Since(since) < syncStallTimeout && time.Since(begin) < syncTimeout; time.Sleep(time.Millisecond) {
		o.mu.Lock()
		writing, written := o.isDrainingQueue, o.processedLineCount
		o.mu.Unlock()
		if !writing {
			return nil
		}
		if written != last {
			last, since = written, time.Now()
		}
	}
	return os.ErrDeadlineExceeded
}

// openedOutputs holds all outputs that the process has opened.
var openedOutputs struct {
	sync.Mutex
	all []*queuedOutput
}

// openOutput returns the output for w. Outputs for the same *os.File are shared.
func openOutput(w io.Writer, dropNotice func(dropped int) []byte) *queuedOutput {
	openedOutputs.Lock()
	defer openedOutputs.Unlock()
	for _, o := range openedOutputs.all {
		if file, ok := o.w.(*os.File); ok && w == io.Writer(file) {
			return o
		}
	}
	o := &queuedOutput{w: w, formatDropNotice: dropNotice}
	openedOutputs.all = append(openedOutputs.all, o)
	return o
}

// Sync waits until all outputs have written their queued lines, and gives up on outputs that are blocked.
func Sync() {
	openedOutputs.Lock()
	all := slices.Clone(openedOutputs.all)
	openedOutputs.Unlock()
	var wg sync.WaitGroup
	for _, o := range all {
		wg.Go(func() { _ = o.Sync() }) // there is nowhere left to report the error
	}
	wg.Wait()
}
