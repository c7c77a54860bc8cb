package driver

import (
	"context"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

// Runtime provides the driver's clock and goroutines. The simulator supplies its own implementation to
// control time and scheduling.
type Runtime interface {
	Now() time.Time
	// Go calls the function do in a new goroutine.
	Go(do func())
	// Wait blocks until c is closed, or returns an error when the context is done.
	Wait(ctx context.Context, c <-chan struct{}) error
}

// systemRuntime is the production Runtime.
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

// waitUnlessStopped blocks until c is closed, or returns raftgroup.ErrStopped when the driver stops.
func (d *Driver) waitUnlessStopped(c <-chan struct{}) error {
	if d.cfg.Runtime.Wait(d.ctx, c) != nil {
		return raftgroup.ErrStopped
	}
	return nil
}

// sleep waits for the given duration, or returns an error when the context is done or the driver stops.
func (d *Driver) sleep(ctx context.Context, delay time.Duration) error {
	t := acquireTimer(delay)
	defer releaseTimer(t)
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-d.ctx.Done():
		return raftgroup.ErrStopped
	}
}

// proposeAndCheckResult proposes a command, and returns the error of either the proposal or its result.
func (d *Driver) proposeAndCheckResult(ctx context.Context, c state.Command) error {
	r, _, err := d.Propose(ctx, c)
	if err != nil {
		return err
	}
	return r.Err
}
