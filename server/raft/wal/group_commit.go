package wal

import "sync"

// groupCommit lets several goroutines append concurrently. Appends that arrive while another is in progress
// are batched into one append with one fsync.
type groupCommit struct {
	mu sync.Mutex
	// appendInProgress is true while a goroutine is writing to the WAL.
	appendInProgress bool
	// nextBatch collects the Append calls that are waiting for the write in progress. It is nil if none are
	// waiting.
	nextBatch *appendBatch
}

// appendBatch combines the writes of several concurrent Append calls. The first caller writes the batch on
// behalf of all of them.
type appendBatch struct {
	writes []Write
	// startCh is closed when the previous append has finished and this batch may be written. doneCh is closed
	// when this batch has been written, and err holds the result.
	startCh, doneCh chan struct{}
	err             error
}

// Append makes all writes durable with one write and one fsync. They are visible to readers once it returns
// nil. After an error the log is unusable. Appends for the same group must not run concurrently.
func (l *Log) Append(writes []Write) error {
	s := &l.groupCommit
	s.mu.Lock()
	if !s.appendInProgress {
		s.appendInProgress = true
		s.mu.Unlock()
		defer s.finishAppend()
		return l.append(writes)
	}
	a := s.nextBatch
	if a != nil {
		a.writes = append(a.writes, writes...)
		s.mu.Unlock()
		<-a.doneCh
		return a.err
	}
	a = &appendBatch{writes: append([]Write(nil), writes...), startCh: make(chan struct{}), doneCh: make(chan struct{})}
	s.nextBatch = a
	s.mu.Unlock()
	<-a.startCh
	defer s.finishAppend()
	a.err = l.append(a.writes)
	close(a.doneCh)
	return a.err
}

// TryAppend is like Append, but never waits for another append: while one is in progress, it does nothing and
// returns false.
func (l *Log) TryAppend(writes []Write) (done bool, err error) {
	s := &l.groupCommit
	s.mu.Lock()
	if s.appendInProgress {
		s.mu.Unlock()
		return false, nil
	}
	s.appendInProgress = true
	s.mu.Unlock()
	defer s.finishAppend()
	return true, l.append(writes)
}

// finishAppend ends the append in progress, and lets the waiting batch start if there is one.
func (s *groupCommit) finishAppend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nextBatch == nil {
		s.appendInProgress = false
		return
	}
	close(s.nextBatch.startCh)
	s.nextBatch = nil
}
