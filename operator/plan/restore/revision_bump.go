package restore

const (
	// revisionBumpHeadroom is a safety margin that is added to the revision bump. It accounts for writes
	// between the operator's last observation and the shutdown of the members. That includes a keyspace
	// restore, which advances the keyspace's revision by about a million.
	revisionBumpHeadroom = 100_000_000
	// maxExtraRevisionBump limits how far other keyspaces can raise the revision bump above what the default
	// keyspace needs. A tenant can import a keyspace with an arbitrarily high revision, which could otherwise
	// overflow the bump or make later restores impossible.
	maxExtraRevisionBump = 100_000_000_000
)

// inPlaceRevisionBump returns how much an in-place restore must add to the restored revisions, so that no
// keyspace's revision goes backwards. lead is the default keyspace's current revision minus its revision in
// the backup.
//
// The operator does not know the backup's revision for each keyspace, so the bump is based on the highest
// current revision of any keyspace, which is always enough. A smaller spec.revisionBump is raised to this
// value. A larger bump is harmless, because all earlier revisions are marked as compacted anyway.
func (w *State) inPlaceRevisionBump(lead int64) int64 {
	if w.Cluster.HighestKeyspaceRevision == 0 {
		return w.RevisionBump
	}
	return max(w.RevisionBump, min(w.Cluster.HighestKeyspaceRevision, max(lead, 0)+maxExtraRevisionBump)+revisionBumpHeadroom)
}
