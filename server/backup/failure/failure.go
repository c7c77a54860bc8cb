package failure

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/sys/disk"
)

// Reason is the machine-readable cause of a failure.
type Reason string

// These are the possible failure reasons. The string value of NoRecoveryPoint differs from its name, because
// released versions already report that value.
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
	NoRecoveryPoint     Reason = "MomentUnreachable"
	NoSpace             Reason = "NoSpace"
	Failed              Reason = "Failed"
)

// Error is an error with a Reason.
type Error struct {
	Reason Reason
	Err    error
}

func (e *Error) Error() string { return e.Err.Error() }

func (e *Error) Unwrap() error { return e.Err }

// Errorf formats an error like fmt.Errorf and attaches a reason to it.
func Errorf(r Reason, format string, args ...any) error {
	return &Error{Reason: r, Err: fmt.Errorf(format, args...)}
}

// WithReason attaches a reason to err, unless err is nil or already has one.
func WithReason(r Reason, err error) error {
	var e *Error
	if err == nil || errors.As(err, &e) {
		return err
	}
	return &Error{Reason: r, Err: err}
}

// ReasonOf returns the reason of err. It returns InvalidArgument for a usage error, and Failed for any other
// error without a reason.
func ReasonOf(err error) Reason {
	var e *Error
	if errors.As(err, &e) {
		return e.Reason
	}
	var coded *exit.Error
	if errors.As(err, &coded) && coded.Code == exit.InvalidUsage {
		return InvalidArgument
	}
	return Failed
}

// WrapLocalIOError wraps the error of an operation on local files, in the scratch directory or next to the data
// directory. The reason is NoSpace if the disk is full.
func WrapLocalIOError(operation string, err error) error {
	if disk.IsDiskFullError(err) {
		return Errorf(NoSpace, "%s: %w", operation, err)
	}
	return WithReason(Failed, fmt.Errorf("%s: %w", operation, err))
}

// WrapSnapshotFileError attaches a reason to an error from reading a snapshot file with package etcdsnap. Unrecognized
// errors are treated as corruption.
func WrapSnapshotFileError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return WithReason(Failed, err)
	case errors.Is(err, etcdsnap.ErrNewerVersion):
		return WithReason(NewerFormat, err)
	case errors.Is(err, fs.ErrNotExist):
		return WithReason(NotFound, err)
	case errors.Is(err, fs.ErrPermission):
		return WithReason(AccessDenied, err)
	}
	return WithReason(Corrupt, err)
}

// CheckClusterID returns a WrongCluster error if two hexadecimal cluster IDs differ. An empty want matches any
// cluster.
func CheckClusterID(got, want string) error {
	trim := func(id string) string { return strings.TrimLeft(strings.ToLower(id), "0") }
	if want == "" || trim(got) == trim(want) {
		return nil
	}
	return Errorf(WrongCluster, "cluster ID %s does not match --cluster-id=%s", got, want)
}
