package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxQueuedBytes limits the entries that wait to be written. Important entries may use reservedBytes more, so
	// that a flood of other requests cannot displace them.
	maxQueuedBytes, reservedBytes = 8 << 20, 1 << 20
	// batchInterval is the pause after a write, during which the next batch collects.
	batchInterval = 5 * time.Millisecond
	// closeTimeout is how long Close waits for the output.
	closeTimeout = 2 * time.Second
)

// Log is an audit log. It is safe for concurrent use. A nil Log records nothing.
type Log struct {
	level  Level
	exempt map[identity]bool
	logger *slog.Logger

	mu          sync.Mutex
	queue       []*Entry
	queuedBytes int
	isClosed    bool

	dropped atomic.Uint64
	// wake holds a token if the queue or isClosed has changed. done is closed when run returns.
	wake, done chan struct{}

	// Only run uses the remaining fields.
	output io.WriteCloser
	// reportedDrops is the part of dropped that the output has been told about.
	reportedDrops uint64
	// isFailing is set if the last write failed, and endsMidLine if a write left a partial line.
	isFailing, endsMidLine bool
}

// Open opens the audit log. It returns nil if c has no path.
func Open(c Config, logger *slog.Logger) (*Log, error) {
	level, exempt, err := c.parse()
	if err != nil || c.Path == "" {
		return nil, err
	}
	output, err := openOutput(c.Path)
	if err != nil {
		return nil, fmt.Errorf("--audit-log=%s is not valid: %w; expected stdout, stderr or a writable file",
			c.Path, err)
	}
	return start(output, level, exempt, logger), nil
}

func start(output io.WriteCloser, level Level, exempt map[identity]bool, logger *slog.Logger) *Log {
	l := &Log{
		level: level, exempt: exempt, logger: logger, output: output,
		wake: make(chan struct{}, 1), done: make(chan struct{}),
	}
	go l.run()
	return l
}

// Records reports whether requests of a level are recorded.
func (l *Log) Records(level Level) bool { return l != nil && level <= l.level }

// Exempts reports whether an identity of a keyspace is exempt.
func (l *Log) Exempts(keyspace, name string) bool { return l.exempt[identity{keyspace, name}] }

// Record queues an entry, or drops it if the queue is full. It never waits for the output.
func (l *Log) Record(e *Entry, isImportant bool) {
	limit := maxQueuedBytes
	size := e.sizeBytes()
	if isImportant {
		limit += reservedBytes
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed || l.queuedBytes+size > limit {
		l.dropped.Add(1)
		return
	}
	l.queue = append(l.queue, e)
	l.queuedBytes += size
	l.signal()
}

// Dropped returns the number of entries that were dropped or could not be written.
func (l *Log) Dropped() uint64 {
	if l == nil {
		return 0
	}
	return l.dropped.Load()
}

// Close writes the queued entries. If the output hangs, Close gives up after closeTimeout and leaves the writing
// goroutine behind, because a write to a disk cannot be interrupted.
func (l *Log) Close() {
	if l == nil {
		return
	}
	l.mu.Lock()
	l.isClosed = true
	l.mu.Unlock()
	l.signal()
	select {
	case <-l.done:
	case <-time.After(closeTimeout):
		l.logger.Warn("the audit log is blocked; its last lines are lost")
	}
}

func (l *Log) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (l *Log) run() {
	defer close(l.done)
	for range l.wake {
		l.mu.Lock()
		batch := l.queue
		isClosed := l.isClosed
		l.queue = nil
		l.queuedBytes = 0
		l.mu.Unlock()
		err := l.writeBatch(batch)
		if isClosed {
			err = errors.Join(err, l.output.Close())
		}
		if err != nil && !l.isFailing {
			l.logger.Warn("failed to write the audit log; dropping lines", "error", err)
		}
		if isClosed {
			return
		}
		if len(batch) > 0 {
			l.isFailing = err != nil
		}
		time.Sleep(batchInterval)
	}
}

// writeBatch writes the entries and then a notice of any drops, and counts the entries that were not written whole.
func (l *Log) writeBatch(batch []*Entry) error {
	var text bytes.Buffer
	if l.endsMidLine {
		text.WriteByte('\n')
	}
	begin := text.Len()
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	for _, e := range batch {
		_ = encoder.Encode(e) // an Entry that fails is missing from the text, and so counts as dropped
	}
	dropped := l.dropped.Load()
	if dropped > l.reportedDrops {
		_ = encoder.Encode(dropNotice{time.Now().UTC(), dropped - l.reportedDrops})
	}
	if text.Len() == begin {
		return nil
	}
	n, err := l.output.Write(text.Bytes())
	if n > 0 {
		l.endsMidLine = text.Bytes()[n-1] != '\n'
	}
	if err == nil {
		l.reportedDrops = dropped
	}
	written := bytes.Count(text.Bytes()[begin:max(begin, n)], []byte{'\n'})
	l.dropped.Add(uint64(max(len(batch)-written, 0)))
	return err
}
