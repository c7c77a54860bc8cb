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
	linePatience = 100 * time.Millisecond
	// maxQueuedBytes limits the queue of a blocked output. Further lines are dropped.
	maxWaitingBytes = 1 << 20
	// At process exit, Sync gives up after syncStallTimeout without progress, or after syncTimeout in total.
	endPatience, endLimit = 3 * time.Second, 20 * time.Second
	// retryDelay is the delay before retrying the rest of a partially written line.
	retryDelay = 50 * time.Millisecond
)

// output writes lines to one log destination, in order. The destination may block, for example a pipe that
// nobody reads, a suspended terminal or a failed disk. Lines are then queued, and dropped once the queue is
// full, so that the server keeps running. The number of dropped lines is reported when writing resumes. All
// methods are safe for concurrent use.
type output struct {
	w io.Writer
	// dropNotice formats the notice about dropped lines.
	tell func(lost int) []byte

	mu      sync.Mutex
	waiting []line
	bytes   int
	// dropped counts the lines dropped after the last queued line.
	lost int
	// slow is set after a line took longer than lineWriteTimeout. Callers then stop waiting until the queue
	// is empty.
	slow bool
	// writing reports that the drainQueue goroutine is running. It exits when the queue is empty.
	writing bool
	written int

	// unreported counts the dropped or failed lines for which no notice has been written yet. It is owned by
	// the drainQueue goroutine.
	unwritten int
}

type line struct {
	text []byte
	// droppedBefore counts the lines dropped immediately before this one.
	lost int
	done chan struct{}
}

// Write queues one complete line. It never fails.
func (o *output) Write(text []byte) (int, error) {
	l := line{text: slices.Clone(text), done: make(chan struct{})}
	if !o.add(l, maxWaitingBytes) {
		return len(text), nil
	}
	timer := time.NewTimer(linePatience)
	defer timer.Stop()
	select {
	case <-l.done:
	case <-timer.C:
		o.mu.Lock()
		o.slow = o.writing
		o.mu.Unlock()
	}
	return len(text), nil
}

// WriteLast queues the process's exit message, even if the queue is full.
func (o *output) WriteLast(text string) {
	o.add(line{text: []byte(text), done: make(chan struct{})}, math.MaxInt)
}

// enqueue queues a line if it fits within limitBytes, and reports whether the caller should wait for it.
// After a line was dropped, the queue must drain to half the limit first. Otherwise every other line would be
// a drop notice.
func (o *output) add(l line, room int) (wait bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lost > 0 {
		room /= 2
	}
	if o.bytes > 0 && o.bytes+len(l.text) > room {
		o.lost++
		return false
	}
	l.lost, o.lost = o.lost, 0
	o.waiting = append(o.waiting, l)
	o.bytes += len(l.text)
	if !o.writing {
		o.writing = true
		go o.writeWaiting()
	}
	return !o.slow
}

func (o *output) writeWaiting() {
	for {
		l, ok := o.next()
		if !ok {
			return
		}
		o.unwritten += l.lost
		if o.unwritten > 0 && o.write(o.tell(o.unwritten)) {
			o.unwritten = 0
		}
		if l.text != nil && !o.write(l.text) {
			o.unwritten++
		}
		o.mu.Lock()
		o.bytes -= len(l.text)
		o.written++
		o.mu.Unlock()
		close(l.done)
	}
}

// dequeue removes the first queued line. If the queue is empty but lines were dropped, it returns a line
// without text that carries their count.
func (o *output) next() (l line, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case len(o.waiting) > 0:
		l, o.waiting = o.waiting[0], o.waiting[1:]
	case o.lost > 0:
		l, o.lost = line{lost: o.lost, done: make(chan struct{})}, 0
	default:
		o.waiting, o.writing, o.slow = nil, false, false
		return l, false
	}
	return l, true
}

// write writes either the whole line or nothing. After a partial write, it retries until the rest is written.
func (o *output) write(text []byte) bool {
	awaitRoom(o.w, len(text))
	n, err := o.w.Write(text)
	for begun := n > 0; err != nil && n < len(text); {
		if !begun {
			return false
		}
		time.Sleep(retryDelay)
		text = text[n:]
		n, err = o.w.Write(text)
	}
	return true
}

// Sync waits until all queued lines are written, within the limits of syncStallTimeout and syncTimeout.
func (o *output) Sync() error {
	begin := time.Now()
	for last, since := 0, begin; time.Since(since) < endPatience && time.Since(begin) < endLimit; time.Sleep(time.Millisecond) {
		o.mu.Lock()
		writing, written := o.writing, o.written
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

// outputs holds all outputs that the process has opened.
var outputs struct {
	sync.Mutex
	all []*output
}

// openOutput returns the output for w. Outputs for the same *os.File are shared.
func openOutput(w io.Writer, tell func(lost int) []byte) *output {
	outputs.Lock()
	defer outputs.Unlock()
	for _, o := range outputs.all {
		if file, ok := o.w.(*os.File); ok && w == io.Writer(file) {
			return o
		}
	}
	o := &output{w: w, tell: tell}
	outputs.all = append(outputs.all, o)
	return o
}

// Sync waits until all outputs have written their queued lines, and gives up on outputs that are blocked.
func Sync() {
	outputs.Lock()
	all := slices.Clone(outputs.all)
	outputs.Unlock()
	var waiting sync.WaitGroup
	for _, o := range all {
		waiting.Go(func() { _ = o.Sync() }) // there is nowhere left to report the error
	}
	waiting.Wait()
}
