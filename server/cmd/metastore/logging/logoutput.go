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
	// linePatience is how long the caller that logs a line waits for it to be written. As a rule
	// it is written at once, so that a crash loses nothing.
	linePatience = 100 * time.Millisecond
	// maxWaitingBytes is how much may wait for an output that takes nothing; more
	// is lost.
	maxWaitingBytes = 1 << 20
	// When the process ends, it waits for endPatience if an output accepts nothing, and for
	// endLimit if an output is slow.
	endPatience, endLimit = 3 * time.Second, 20 * time.Second
	// retryDelay is the time between two tries to finish a line.
	retryDelay = 50 * time.Millisecond
)

// output writes lines to one target of the log, in order. The target may hang, for example a
// pipe without a reader, a stopped terminal, or a lost disk. Then lines wait, and are lost if
// there is no room for them. The server goes on. The next line that can be written says how
// many were lost. All methods may run concurrently.
type output struct {
	w io.Writer
	// tell makes the line about lost lines.
	tell func(lost int) []byte

	mu      sync.Mutex
	waiting []line
	bytes   int
	// lost counts the lost lines after the last waiting one.
	lost int
	// slow: a line was not written within linePatience, and nobody waits any more.
	slow bool
	// writing: a goroutine writes what waits. It ends when there is nothing left.
	writing bool
	written int

	// unwritten counts lines that the target refused. The goroutine that writes
	// owns it.
	unwritten int
}

type line struct {
	text []byte
	// lost counts the lines directly before this one that found no room.
	lost int
	done chan struct{}
}

// Write takes a whole line and never fails.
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

// WriteLast takes the line that says why the process ends, whatever waits before it.
func (o *output) WriteLast(text string) {
	o.add(line{text: []byte(text), done: make(chan struct{})}, math.MaxInt)
}

// add queues a line if there is room, and tells whether to wait for it. Once lines are lost,
// half of the room has to be free for the next one. Otherwise every second line would report
// lost lines.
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

// next takes the first line that waits. If lines were lost after the last one, an empty line
// reports them.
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

// write writes a complete line or nothing. If a part is written, it keeps trying until the
// rest is written, too.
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

// Sync waits until all lines are written, or for as long as the end of the process
// would.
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

// outputs are all that this process has opened.
var outputs struct {
	sync.Mutex
	all []*output
}

// openOutput returns the output for a target, and makes it if there is none.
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

// syncOutputs waits until the outputs have written all lines, except on targets that hang.
func Sync() {
	outputs.Lock()
	all := slices.Clone(outputs.all)
	outputs.Unlock()
	var waiting sync.WaitGroup
	for _, o := range all {
		waiting.Go(func() { _ = o.Sync() }) // nobody is left to tell
	}
	waiting.Wait()
}
