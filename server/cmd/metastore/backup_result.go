package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/sys/disk"
)

// maxResultFileBytes is the Kubernetes size limit for a container's termination message.
const maxResultFileBytes = 4096

// backupResult is the content of --result-file. The operator reads it as the Job's termination message.
type backupResult struct {
	Succeeded     bool                `json:"ok"`
	FailureReason failure.Reason      `json:"reason,omitempty"`
	Message       string              `json:"message,omitempty"`
	Manifest      *backup.Manifest    `json:"manifest,omitempty"`
	Revision      int64               `json:"revision,omitempty"`
	RecoveryPoint *pitr.RecoveryPoint `json:"until,omitempty"`

	// recoveryWindows is only printed, because it could exceed the size limit of the file.
	recoveryWindows []pitr.RecoveryWindow
}

func newRestoreResult(done *backup.RestoreResult) *backupResult {
	return &backupResult{
		Manifest:        done.Manifest,
		Revision:        done.Revision,
		RecoveryPoint:   done.RecoveryPoint,
		recoveryWindows: done.RecoveryWindows,
	}
}

func (r *backupResult) printSuccess(cmd *cobra.Command) error {
	var text strings.Builder
	if r.Message != "" {
		fmt.Fprintln(&text, r.Message)
	}
	if r.RecoveryPoint != nil {
		fmt.Fprintln(&text, "recovery point:", r.RecoveryPoint)
	}
	for _, window := range r.recoveryWindows {
		fmt.Fprintln(&text, "recovery window:", window)
	}
	r.Succeeded = true
	return printResult(cmd, struct {
		*backupResult
		RecoveryWindows []pitr.RecoveryWindow `json:"windows,omitempty"`
	}{r, r.recoveryWindows}, "%s", &text)
}

// reportResult writes the result file and assigns the exit code: 2 for invalid arguments, and 1 for any other
// error.
func (f *backupFlags) reportResult(r *backupResult, err error) error {
	if r == nil {
		r = &backupResult{}
	}
	r.Succeeded = err == nil
	if err != nil {
		r.FailureReason = failure.ReasonOf(err)
		r.Message = disk.ExplainPermissionError(err).Error()
	}
	code := exit.Failure
	if r.FailureReason == failure.InvalidArgument {
		code = exit.InvalidUsage
	}
	if err := errors.Join(err, f.writeResultFile(r)); err != nil {
		return &exit.Error{Code: code, Err: err}
	}
	return nil
}

// writeResultFile writes the command's result to --result-file. It overwrites the file rather than renaming a
// temporary one, because Kubernetes bind-mounts the termination message file.
func (f *backupFlags) writeResultFile(r *backupResult) error {
	if f.resultFile == "" {
		return nil
	}
	b, err := r.encode()
	if err != nil {
		return err
	}
	if err := os.WriteFile(f.resultFile, b, 0o644); err != nil {
		return fmt.Errorf("write --result-file: %w", err)
	}
	return nil
}

// encode returns the result as JSON, truncating the message to fit into maxResultFileBytes.
func (r *backupResult) encode() ([]byte, error) {
	for {
		b, err := json.Marshal(r)
		if err != nil || len(b) <= maxResultFileBytes || r.Message == "" {
			return b, err
		}
		// Shorten the message in proportion to the excess and try again, because JSON escaping makes the
		// encoded size hard to predict.
		keep := len(r.Message) * maxResultFileBytes / len(b) * 9 / 10
		r.Message = strings.ToValidUTF8(r.Message[:keep], "") + truncationSuffix
	}
}

// truncationSuffix marks a truncated message.
const truncationSuffix = "..."
