package v1alpha1

import (
	"encoding/json"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
)

// Default Raft timings. The validation rule on ServerSpec repeats these values.
const (
	DefaultHeartbeatIntervalMillis = 100
	DefaultElectionTimeoutMillis   = 1000
)

// ServerSpec holds the server settings common to both engines.
//
// +kubebuilder:validation:XValidation:rule="(has(self.electionTimeoutMillis) ? self.electionTimeoutMillis : 1000) >= 5 * (has(self.heartbeatIntervalMillis) ? self.heartbeatIntervalMillis : 100)",messageExpression="'server.electionTimeoutMillis is %s; must be at least 5 x heartbeatIntervalMillis, which is %s'.format([has(self.electionTimeoutMillis) ? self.electionTimeoutMillis : 1000, has(self.heartbeatIntervalMillis) ? self.heartbeatIntervalMillis : 100])"
type ServerSpec struct {
	// QuotaBackendBytes is the data size at which the cluster raises the NOSPACE alarm and rejects writes. If
	// the volume cannot hold that much data plus the WAL, the operator lowers the quota and reports this in
	// the ConfigValid condition.
	//
	// Defaults to 2Gi, or less for a small volume or, with engine Memory, a small memory limit. With
	// storage.autoGrow, it defaults to a third of the volume. The default grows with the volume. Members pick
	// up a new value when they restart, and are restarted for it only after a NOSPACE alarm, or
	// when quotaProtection is about to refuse writes.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('16Mi')) >= 0",messageExpression="'server.quotaBackendBytes is %s; must be at least 16Mi'.format([self])"
	QuotaBackendBytes *resource.Quantity `json:"quotaBackendBytes,omitempty"`

	// QuotaProtection keeps the store writable near a quota: members refuse new keys and growth only under the
	// largest prefixes, compact history early, and disarm NOSPACE themselves. It is also the default for
	// keyspaces. Servers up to 0.3.0 ignore it. A change causes a rolling restart.
	//
	// +optional
	QuotaProtection bool `json:"quotaProtection,omitempty"`

	// AutoCompaction compacts old revisions automatically. If unset, they are kept until a client compacts.
	//
	// +optional
	AutoCompaction *AutoCompaction `json:"autoCompaction,omitempty"`

	// SnapshotCount is the number of Raft entries after which the data is flushed and the Raft log is
	// truncated. Defaults to 10000.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 100",messageExpression="'server.snapshotCount is %s; must be at least 100'.format([self])"
	SnapshotCount *int64 `json:"snapshotCount,omitempty"`

	// HeartbeatIntervalMillis is the leader's heartbeat interval in milliseconds. Defaults to 100.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 10 && self <= 10000",messageExpression="'server.heartbeatIntervalMillis is %s; must be between 10 and 10000'.format([self])"
	HeartbeatIntervalMillis *int32 `json:"heartbeatIntervalMillis,omitempty"`

	// ElectionTimeoutMillis is how long a follower waits without a heartbeat before it starts an election, in
	// milliseconds. It must be at least five times the heartbeat interval. Defaults to 1000.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 50 && self <= 50000",messageExpression="'server.electionTimeoutMillis is %s; must be between 50 and 50000'.format([self])"
	ElectionTimeoutMillis *int32 `json:"electionTimeoutMillis,omitempty"`

	// Config sets other server flags. Keys are flag names without leading dashes, such as max-request-bytes.
	// Values are strings, numbers, booleans or lists of strings. A change causes a rolling restart. If the
	// operator or the server rejects a setting, the members keep their previous settings, and the ConfigValid
	// condition says why.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Config map[string]FlagValue `json:"config,omitempty"`
}

// FlagValue is the value of a server flag, as it would be written on a command line.
//
// +kubebuilder:validation:Type=""
// +kubebuilder:validation:XPreserveUnknownFields
type FlagValue string

// UnmarshalJSON accepts any value, because the CRD cannot restrict a field to several types. A list of strings
// is joined with commas, and any other value that is not a string keeps its JSON form.
func (v *FlagValue) UnmarshalJSON(data []byte) error {
	var text string
	var list []string
	switch {
	case json.Unmarshal(data, &text) == nil:
		*v = FlagValue(text)
	case json.Unmarshal(data, &list) == nil:
		*v = FlagValue(strings.Join(list, ","))
	default:
		*v = FlagValue(data)
	}
	return nil
}

// AutoCompactionMode is the unit of the retention setting.
//
// +kubebuilder:validation:Enum=Periodic;Revision
type AutoCompactionMode string

const (
	// AutoCompactionPeriodic retains the revisions of a period of time.
	AutoCompactionPeriodic AutoCompactionMode = "Periodic"
	// AutoCompactionRevision retains a number of revisions.
	AutoCompactionRevision AutoCompactionMode = "Revision"
)

// AutoCompaction specifies how much history is retained.
//
// +kubebuilder:validation:XValidation:rule="self.mode != 'Periodic' || self.retention.matches('^([0-9]+(h|m|s))+$')",messageExpression="'server.autoCompaction.retention is %s; with mode Periodic it must be a duration such as 1h or 30m'.format([self.retention])",fieldPath=".retention"
// +kubebuilder:validation:XValidation:rule="self.mode != 'Revision' || self.retention.matches('^[1-9][0-9]{0,17}$')",messageExpression="'server.autoCompaction.retention is %s; with mode Revision it must be a number of revisions such as 10000'.format([self.retention])",fieldPath=".retention"
type AutoCompaction struct {
	// Mode is the unit of retention: time for Periodic, revisions for Revision.
	Mode AutoCompactionMode `json:"mode"`

	// Retention is how much history is kept: a duration such as 1h with mode Periodic, a
	// number of revisions such as 10000 with mode Revision.
	//
	// +kubebuilder:validation:MaxLength=32
	Retention string `json:"retention"`
}
