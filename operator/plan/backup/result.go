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

// Failure reasons of the backup command that affect decisions.
const (
	ReasonAlreadyExists = "AlreadyExists"
	ReasonNotFound      = "NotFound"
	reasonInvalid       = "InvalidArgument"
)

// permanentFailureReasons are the failure reasons that a retry cannot fix.
var permanentReasons = []string{reasonInvalid, ReasonAlreadyExists, "DestinationReadOnly", "WrongCluster", "NewerFormat", "WrongKey"}

// maxJobMessageBytes limits how much of a Job's message is copied into conditions and events.
const maxMessageBytes = 1024

// JobResult is the termination message of a Job's container, written by the server's backup command.
type Result struct {
	OK              bool
	Reason, Message string
	Manifest        *v1alpha1.BackupManifest
	CreatedAt       time.Time
	// RestoredRevision is the initial revision of a restored cluster, or 0 for other commands.
	Revision int64
	// RecoveryPoint is the recovery point that was selected from a change archive, or nil for other sources.
	Until *v1alpha1.Moment
	// SupportsTimeWithRevision is true if the Job's image accepts the time and the revision of RecoveryPoint
	// together.
	Pinnable bool
}

func (r *Result) isPermanentFailure() bool {
	return r != nil && slices.Contains(permanentReasons, r.Reason)
}

// jobResultJSON is the JSON form of a JobResult, with uint64 values as numbers.
type wireResult struct {
	OK       bool          `json:"ok"`
	Reason   string        `json:"reason"`
	Message  string        `json:"message"`
	Manifest *wireManifest `json:"manifest"`
	Revision int64         `json:"revision"`
	Until    *wireMoment   `json:"until"`
}

type wireMoment struct {
	Time     time.Time `json:"time"`
	Keyspace string    `json:"keyspace"`
	Revision int64     `json:"revision"`
	Pinnable bool      `json:"pinnable"`
}

type wireManifest struct {
	Format          int32     `json:"format"`
	CreatedAt       time.Time `json:"createdAt"`
	ClusterID       string    `json:"clusterID"`
	MemberID        string    `json:"memberID"`
	Version         string    `json:"version"`
	Revision        int64     `json:"revision"`
	CompactRevision int64     `json:"compactRevision"`
	RaftIndex       uint64    `json:"raftIndex"`
	RaftTerm        uint64    `json:"raftTerm"`
	Keys            int64     `json:"keys"`
	Hash            uint32    `json:"hash"`
	SnapshotBytes   int64     `json:"snapshotBytes"`
	StoredBytes     int64     `json:"storedBytes"`
	SnapshotSHA256  string    `json:"snapshotSHA256"`
	StoredSHA256    string    `json:"storedSHA256"`
	Compression     string    `json:"compression"`
	Encryption      string    `json:"encryption"`
	Verified        string    `json:"verified"`
}

// ParseJobResult decodes a termination message. It returns an error for a message that is not a result, such
// as that of a killed process.
func ParseResult(message string) (*Result, error) {
	var w wireResult
	if err := json.Unmarshal([]byte(message), &w); err != nil {
		return nil, fmt.Errorf("decode the Job's result: %w", err)
	}
	r := &Result{OK: w.OK, Reason: sanitizeReason(w.Reason), Message: truncateMessage(w.Message), Revision: w.Revision}
	if w.OK {
		r.Reason = ""
	}
	if w.Manifest != nil { // the delete command reports no manifest
		r.Manifest, r.CreatedAt = w.Manifest.toAPI(), w.Manifest.CreatedAt
	}
	if u := w.Until; u != nil {
		r.Until = &v1alpha1.Moment{Time: metav1.NewMicroTime(u.Time.Truncate(time.Microsecond)), Keyspace: u.Keyspace, Revision: u.Revision}
		r.Pinnable = u.Pinnable
	}
	return r, nil
}

func (m *wireManifest) toAPI() *v1alpha1.BackupManifest {
	return &v1alpha1.BackupManifest{
		Format: m.Format, CreatedAt: metav1.NewTime(m.CreatedAt.Truncate(time.Second)), ClusterID: m.ClusterID, MemberID: m.MemberID,
		Version: m.Version, Revision: m.Revision, CompactRevision: m.CompactRevision,
		RaftIndex: clampToInt64(m.RaftIndex), RaftTerm: clampToInt64(m.RaftTerm), Keys: m.Keys, Hash: int64(m.Hash),
		SnapshotBytes: m.SnapshotBytes, StoredBytes: m.StoredBytes, SnapshotSHA256: m.SnapshotSHA256, StoredSHA256: m.StoredSHA256,
		Compression: m.Compression, Encryption: m.Encryption, Verified: m.Verified,
	}
}

// clampToInt64 converts a Raft index or term to the API's int64. Real values never reach the limit.
func clampToInt64(n uint64) int64 { return int64(min(n, math.MaxInt64)) }

// sanitizeReason strips all but letters from a reason, so that it is valid in a condition.
func sanitizeReason(reason string) string {
	out := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
			return r
		}
		return -1
	}, reason)
	if out == "" {
		return "Failed"
	}
	return out
}

func truncateMessage(s string) string {
	if len(s) <= maxMessageBytes {
		return s
	}
	return strings.ToValidUTF8(s[:maxMessageBytes], "") + " ..."
}
