package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/sys/disk"
)

// Reason tells programs in one word why something failed.
type Reason string

// All reasons.
const (
	InvalidArgument     Reason = "InvalidArgument"
	Unreachable         Reason = "Unreachable"
	AccessDenied        Reason = "AccessDenied"
	DestinationFull     Reason = "DestinationFull"
	DestinationReadOnly Reason = "DestinationReadOnly"
	DestinationMissing  Reason = "DestinationMissing"
	NotFound            Reason = "NotFound"
	AlreadyExists       Reason = "AlreadyExists"
	Corrupt             Reason = "Corrupt"
	WrongCluster        Reason = "WrongCluster"
	NewerFormat         Reason = "NewerFormat"
	WrongKey            Reason = "WrongKey"
	RestoreTestFailed   Reason = "RestoreTestFailed"
	MomentUnreachable   Reason = "MomentUnreachable"
	NoSpace             Reason = "NoSpace"
	Failed              Reason = "Failed"
)

// Error is a failure with its reason.
type Error struct {
	Reason Reason
	Err    error
}

func (e *Error) Error() string { return e.Err.Error() }

func (e *Error) Unwrap() error { return e.Err }

// failf returns an Error with a formatted text.
func failf(r Reason, format string, args ...any) error {
	return &Error{Reason: r, Err: fmt.Errorf(format, args...)}
}

// withReason adds a reason to an error that has none.
func withReason(r Reason, err error) error {
	var e *Error
	if err == nil || errors.As(err, &e) {
		return err
	}
	return &Error{Reason: r, Err: err}
}

// ReasonOf returns the reason of an error, Failed if it has none.
func ReasonOf(err error) Reason {
	var e *Error
	if errors.As(err, &e) {
		return e.Reason
	}
	var coded *exit.Error
	if errors.As(err, &coded) && coded.Code == exit.Usage {
		return InvalidArgument
	}
	return Failed
}

// scratchError adds the reason to an error in the scratch folder or beside the data dir.
func scratchError(what string, err error) error {
	if disk.IsFull(err) {
		return failf(NoSpace, "%s: %w", what, err)
	}
	return withReason(Failed, fmt.Errorf("%s: %w", what, err))
}

// folderError adds the reason to an error in a folder that is a destination.
func folderError(what string, err error) error {
	r := Failed
	switch {
	case disk.IsFull(err):
		r = DestinationFull
	case errors.Is(err, syscall.EROFS):
		r = DestinationReadOnly
	case errors.Is(err, fs.ErrPermission):
		r = AccessDenied
	case errors.Is(err, fs.ErrNotExist):
		r = NotFound
	}
	return withReason(r, fmt.Errorf("%s: %w", what, err))
}

// fileError adds the reason to an error of package etcdfile.
func fileError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return withReason(Failed, err)
	case errors.Is(err, etcdsnap.ErrNewer):
		return withReason(NewerFormat, err)
	case errors.Is(err, fs.ErrNotExist):
		return withReason(NotFound, err)
	case errors.Is(err, fs.ErrPermission):
		return withReason(AccessDenied, err)
	}
	return withReason(Corrupt, err)
}
