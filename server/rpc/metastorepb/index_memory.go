package metastorepb

// IndexMemoryHeader is the gRPC header of a Status response that holds an IndexMemory as JSON. Older members do not
// send it.
const IndexMemoryHeader = "metastore-index-memory"

// IndexMemory is a member's report on the memory of its key indexes. It includes the member's verdicts, so that the
// operator needs no copy of the thresholds. The zero value asks for no action.
type IndexMemory struct {
	UsedBytes  int64 `json:"usedBytes"`
	LimitBytes int64 `json:"limitBytes"`
	// LacksHeadroom is true while NOSPACE must not be disarmed.
	LacksHeadroom bool `json:"lacksHeadroom,omitempty"`
	// CompactionSuffices is true if there would be headroom without the history of the writable keyspaces.
	CompactionSuffices bool `json:"compactionSuffices,omitempty"`
	// KeyspaceID is the Keyspace.Id of the one with the most history, or 0 for the default keyspace. The name is for
	// administrators only.
	KeyspaceID uint32 `json:"keyspaceID,omitempty"`
	// IsCompacting is true while a compaction of that keyspace is in progress.
	IsCompacting bool `json:"isCompacting,omitempty"`
}
