package backup

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// permanentFailureReasons are the failure reasons that a retry cannot fix.
var permanentFailureReasons = []string{
	v1alpha1.ReasonCommandInvalidArgument, v1alpha1.ReasonCommandAlreadyExists, v1alpha1.ReasonCommandDestinationReadOnly,
	v1alpha1.ReasonCommandWrongCluster, v1alpha1.ReasonCommandNewerFormat, v1alpha1.ReasonCommandWrongKey,
}

// maxJobMessageBytes limits how much of a Job's message is copied into conditions and events.
const maxJobMessageBytes = 1024

// JobResult is the termination message of a Job's container, written by the server's backup command.
type JobResult struct {
	Succeeded       bool
	Reason, Message string
	Manifest        *v1alpha1.BackupManifest
	BackupCreatedAt time.Time
	// RestoredRevision is the initial revision of a restored cluster, or 0 for other commands.
	RestoredRevision int64
	// RecoveryPoint is the time and revision that a point-in-time restore selected from a change archive. It
	// is nil if the source is a regular backup.
	RecoveryPoint *v1alpha1.Moment
	// SupportsTimeAndRevisionTarget is true if the Job's server version accepts a point-in-time recovery
	// target with both a time and a revision. Later restore Jobs can then be pinned to the same
	// RecoveryPoint.
	SupportsTimeAndRevisionTarget bool
}

func (r *JobResult) isPermanentFailure() bool {
	return r != nil && slices.Contains(permanentFailureReasons, r.Reason)
}

// jobResultJSON is the JSON form of a JobResult, with uint64 values as numbers.
type jobResultJSON struct {
	Succeeded        bool               `json:"ok"`
	Reason           string             `json:"reason"`
	Message          string             `json:"message"`
	Manifest         *manifestJSON      `json:"manifest"`
	RestoredRevision int64              `json:"revision"`
	RecoveryPoint    *recoveryPointJSON `json:"until"`
}

type recoveryPointJSON struct {
	Time                          time.Time `json:"time"`
	Keyspace                      string    `json:"keyspace"`
	Revision                      int64     `json:"revision"`
	SupportsTimeAndRevisionTarget bool      `json:"pinnable"`
}

type manifestJSON struct {
	FormatVersion      int32     `json:"format"`
	CreatedAt          time.Time `json:"createdAt"`
	ClusterID          string    `json:"clusterID"`
	MemberID           string    `json:"memberID"`
	ServerVersion      string    `json:"version"`
	Revision           int64     `json:"revision"`
	CompactRevision    int64     `json:"compactRevision"`
	RaftIndex          uint64    `json:"raftIndex"`
	RaftTerm           uint64    `json:"raftTerm"`
	KeyCount           int64     `json:"keys"`
	KVHash             uint32    `json:"hash"`
	SnapshotBytes      int64     `json:"snapshotBytes"`
	StoredBytes        int64     `json:"storedBytes"`
	SnapshotSHA256     string    `json:"snapshotSHA256"`
	StoredSHA256       string    `json:"storedSHA256"`
	Compression        string    `json:"compression"`
	Encryption         string    `json:"encryption"`
	VerificationMethod string    `json:"verified"`
}

// ParseJobResult decodes a termination message. It returns an error for a message that is not a result, such
// as that of a killed process.
func ParseJobResult(message string) (*JobResult, error) {
	var w jobResultJSON
	if err := json.Unmarshal([]byte(message), &w); err != nil {
		return nil, fmt.Errorf("decode the Job's result: %w", err)
	}
	r := &JobResult{
		Succeeded: w.Succeeded, Reason: sanitizeReason(w.Reason), Message: truncateMessage(w.Message), RestoredRevision: w.RestoredRevision,
	}
	if w.Succeeded {
		r.Reason = ""
	}
	if w.Manifest != nil { // only Jobs that delete a backup report no manifest
		r.Manifest = w.Manifest.toAPIManifest()
		r.BackupCreatedAt = w.Manifest.CreatedAt
	}
	if u := w.RecoveryPoint; u != nil {
		r.RecoveryPoint = &v1alpha1.Moment{
			Time: metav1.NewMicroTime(u.Time.Truncate(time.Microsecond)), Keyspace: u.Keyspace, Revision: u.Revision,
		}
		r.SupportsTimeAndRevisionTarget = u.SupportsTimeAndRevisionTarget
	}
	return r, nil
}

func (m *manifestJSON) toAPIManifest() *v1alpha1.BackupManifest {
	return &v1alpha1.BackupManifest{
		Format: m.FormatVersion, CreatedAt: metav1.NewTime(m.CreatedAt.Truncate(time.Second)), ClusterID: m.ClusterID, MemberID: m.MemberID,
		Version: m.ServerVersion, Revision: m.Revision, CompactRevision: m.CompactRevision,
		RaftIndex: clampToInt64(m.RaftIndex), RaftTerm: clampToInt64(m.RaftTerm), Keys: m.KeyCount, Hash: int64(m.KVHash),
		SnapshotBytes: m.SnapshotBytes, StoredBytes: m.StoredBytes, SnapshotSHA256: m.SnapshotSHA256, StoredSHA256: m.StoredSHA256,
		Compression: m.Compression, Encryption: m.Encryption, Verified: m.VerificationMethod,
	}
}

// clampToInt64 converts a Raft index or term to the API's int64. Real values never reach the limit.
func clampToInt64(n uint64) int64 { return int64(min(n, math.MaxInt64)) }

// sanitizeReason strips all but letters from a reason, so that it is valid in a condition.
func sanitizeReason(reason string) string {
	out := strings.Map(func(r rune) rune {
		isLower := r >= 'a' && r <= 'z'
		isUpper := r >= 'A' && r <= 'Z'
		if isLower || isUpper {
			return r
		}
		return -1
	}, reason)
	if out == "" {
		return v1alpha1.ReasonCommandFailed
	}
	return out
}

func truncateMessage(s string) string {
	if len(s) <= maxJobMessageBytes {
		return s
	}
	return strings.ToValidUTF8(s[:maxJobMessageBytes], "") + " ..."
}
