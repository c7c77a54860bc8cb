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
	TargetUnreachable   Reason = "MomentUnreachable"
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
func Errorf(r Reason, format string, args ...any) error {
	return &Error{Reason: r, Err: fmt.Errorf(format, args...)}
}

// withReason adds a reason to an error that has none.
func WithReason(r Reason, err error) error {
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
func LocalIO(what string, err error) error {
	if disk.IsFull(err) {
		return Errorf(NoSpace, "%s: %w", what, err)
	}
	return WithReason(Failed, fmt.Errorf("%s: %w", what, err))
}

// fileError adds the reason to an error of package etcdfile.
func SnapshotFile(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return WithReason(Failed, err)
	case errors.Is(err, etcdsnap.ErrNewer):
		return WithReason(NewerFormat, err)
	case errors.Is(err, fs.ErrNotExist):
		return WithReason(NotFound, err)
	case errors.Is(err, fs.ErrPermission):
		return WithReason(AccessDenied, err)
	}
	return WithReason(Corrupt, err)
}

// checkCluster compares cluster IDs in hexadecimal. An empty want allows any.
func CheckCluster(got, want string) error {
	trim := func(id string) string { return strings.TrimLeft(strings.ToLower(id), "0") }
	if want == "" || trim(got) == trim(want) {
		return nil
	}
	return Errorf(WrongCluster, "it is of cluster %s, not of --cluster-id=%s", got, want)
}
