package driver

import (
	"context"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
)

// Runtime is a host's clock and how it starts goroutines. The simulator has one of its
// own, which decides what happens when.
type Runtime interface {
	Now() time.Time
	// Go runs do concurrently.
	Go(do func())
	// Wait returns when c is closed, or with an error when the context ends.
	Wait(ctx context.Context, c <-chan struct{}) error
}

// systemRuntime is the Runtime in production.
type systemRuntime struct{}

func (systemRuntime) Now() time.Time { return time.Now() }

func (systemRuntime) Go(do func()) { go do() }

func (systemRuntime) Wait(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// wait returns when c is closed, or with ErrStopped when the host stops.
func (h *Host) wait(c <-chan struct{}) error {
	if h.c.Runtime.Wait(h.ctx, c) != nil {
		return replica.ErrStopped
	}
	return nil
}

// pause waits for some time, or until the context ends or the host stops.
func (h *Host) pause(ctx context.Context, d time.Duration) error {
	t := newTimer(d)
	defer freeTimer(t)
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-h.ctx.Done():
		return replica.ErrStopped
	}
}

// do applies a command, and returns its error.
func (h *Host) do(ctx context.Context, c state.Command) error {
	r, _, err := h.Propose(ctx, c)
	if err != nil {
		return err
	}
	return r.Err
}
