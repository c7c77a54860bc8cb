// Package exit has the exit codes of the server's process. The rooms that start a member or open its
// data return errors with a code, and cmd/metastore ends the process with it.
package exit

import (
	"errors"
	"fmt"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// Exit codes of the process. They tell scripts and administrators what to do.
const (
	Failure = 1 // anything else
	Usage   = 2 // a flag or the config file is not valid
	Empty   = 3 // the data dir is empty, but this member has started before
	Foreign = 4 // the data dir is not this member's
	Newer   = 5 // the data dir was written by a newer version
	Locked  = 6 // another process uses the data dir
	Corrupt = 7 // stored data are damaged
	Removed = 8 // this member was removed from the cluster
	Full    = 9 // the volume of the data dir has no room left
)

// Error is an error with the exit code of the process.
type Error struct {
	Code int
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }

func (e *Error) Unwrap() error { return e.Err }

// Errorf returns an Error with a formatted message.
func Errorf(code int, format string, args ...any) error {
	return &Error{Code: code, Err: fmt.Errorf(format, args...)}
}

// WithCode adds the exit code to errors about stored data.
func WithCode(err error) error {
	var coded *Error
	switch {
	case errors.As(err, &coded):
		return err
	case errors.Is(err, engine.ErrCorrupt), errors.Is(err, wal.ErrCorrupt), errors.Is(err, replica.ErrLogBroken):
		return Errorf(Corrupt, "%w; this member cannot start from its data: replace it", err)
	case errors.Is(err, replica.ErrDataLost):
		return Errorf(Empty, "%w; remove the member from the cluster and add it anew", err)
	case errors.Is(err, state.ErrUnknownCommand), errors.Is(err, state.ErrNewerLevel):
		return Errorf(Newer, "%w; run a newer version", err)
	case disk.IsFull(err):
		return &Error{Code: Full, Err: err}
	}
	return err
}
