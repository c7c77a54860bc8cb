package wal

import "sync"

// sharing lets several goroutines append. Appends that arrive while another one is under
// way wait, and then become one append with one sync.
type sharing struct {
	mu sync.Mutex
	// busy: an append is under way.
	busy bool
	// next collects the appends that wait for it to end; nil: none.
	next *sharedAppend
}

// sharedAppend is an append of several callers. The first of them does it for all.
type sharedAppend struct {
	writes []Write
	// turn is closed when it may begin, and done when it has ended with err.
	turn, done chan struct{}
	err        error
}

// Append makes all writes durable with one write and one sync. Once it returns nil,
// readers see them. After an error the log is unusable. Each group has one caller at a time.
func (l *Log) Append(writes []Write) error {
	s := &l.sharing
	s.mu.Lock()
	if !s.busy {
		s.busy = true
		s.mu.Unlock()
		defer s.handOver()
		return l.append(writes)
	}
	a := s.next
	if a != nil {
		a.writes = append(a.writes, writes...)
		s.mu.Unlock()
		<-a.done
		return a.err
	}
	a = &sharedAppend{writes: append([]Write(nil), writes...), turn: make(chan struct{}), done: make(chan struct{})}
	s.next = a
	s.mu.Unlock()
	<-a.turn
	defer s.handOver()
	a.err = l.append(a.writes)
	close(a.done)
	return a.err
}

// TryAppend is like Append, but never waits for another append: while one is under way it does
// nothing, and done is false.
func (l *Log) TryAppend(writes []Write) (done bool, err error) {
	s := &l.sharing
	s.mu.Lock()
	if s.busy {
		s.mu.Unlock()
		return false, nil
	}
	s.busy = true
	s.mu.Unlock()
	defer s.handOver()
	return true, l.append(writes)
}

// handOver ends an append, and begins the next one if there is any.
func (s *sharing) handOver() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.busy = false
		return
	}
	close(s.next.turn)
	s.next = nil
}
