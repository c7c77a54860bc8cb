// Package exit defines the exit codes of the server process. The packages that start a member or open its
// data return errors that carry a code, and cmd/metastore exits with that code.
package exit

import (
	"errors"
	"fmt"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// These exit codes tell scripts and administrators which action to take.
const (
	Failure       = 1 // Failure is the exit code for any error that has no more specific code.
	InvalidUsage  = 2 // InvalidUsage means that a flag or the config file is not valid.
	DataLost      = 3 // DataLost means that the data directory is empty although this member has started before.
	WrongDataDir  = 4 // WrongDataDir means that the data directory does not belong to this member.
	VersionTooOld = 5 // VersionTooOld means that the data directory was written by a newer version.
	DataDirLocked = 6 // DataDirLocked means that another process is using the data directory.
	DataCorrupt   = 7 // DataCorrupt means that the stored data is corrupt.
	MemberRemoved = 8 // MemberRemoved means that this member was removed from the cluster.
	DiskFull      = 9 // DiskFull means that the data directory's volume is full.
)

// Error is an error that carries a process exit code.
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

// WithCode attaches the matching exit code to a storage error. Other errors are returned unchanged.
func WithCode(err error) error {
	var exitErr *Error
	switch {
	case errors.As(err, &exitErr):
		return err
	case errors.Is(err, engine.ErrCorrupt), errors.Is(err, wal.ErrCorrupt), errors.Is(err, raftgroup.ErrLogInconsistent):
		return Errorf(DataCorrupt, "%w; this member cannot start from its data: replace it", err)
	case errors.Is(err, raftgroup.ErrDataLost):
		return Errorf(DataLost, "%w; remove the member from the cluster and add it again", err)
	case errors.Is(err, state.ErrUnknownCommand), errors.Is(err, state.ErrUnsupportedFeatureLevel):
		return Errorf(VersionTooOld, "%w; run a newer version", err)
	case disk.IsDiskFullError(err):
		return &Error{Code: DiskFull, Err: err}
	}
	return err
}

// IsDataCorrupt reports whether err makes a member exit with the code DataCorrupt.
func IsDataCorrupt(err error) bool {
	var exitErr *Error
	return errors.As(WithCode(err), &exitErr) && exitErr.Code == DataCorrupt
}
