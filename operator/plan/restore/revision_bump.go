package restore

const (
	// revisionBumpHeadroom covers the revisions that a keyspace reaches between the operator's last
	// observation and the shutdown of the members. That includes the jump of about a million after a restore
	// of the keyspace.
	revisionBumpHeadroom = 100_000_000
	// maxKeyspaceRevisionLead limits how much further ahead of the backup a keyspace is assumed to be than
	// the default keyspace. A tenant can import any revision, and must not be able to overflow the bump, or
	// to push it beyond what spec.revisionBump of a later restore can compensate for.
	maxKeyspaceRevisionLead = 100_000_000_000
)

// inPlaceRevisionBump returns a revision bump that keeps the revision of every other keyspace from going
// backwards. lead is how far the default keyspace is ahead of the backup.
//
// The revision of each keyspace in the backup is unknown: older Jobs do not report it, and thousands would
// not fit into a termination message. A bump above the highest current revision is enough for any backup, and
// also for keyspaces that the backup lacks. That bound is too coarse to reject a restore, so the bump is
// raised instead. Clients cannot tell the difference, because all earlier revisions count as compacted.
func (w *State) inPlaceRevisionBump(lead int64) int64 {
	if w.Cluster.HighestKeyspaceRevision == 0 {
		return w.RevisionBump
	}
	return max(w.RevisionBump, min(w.Cluster.HighestKeyspaceRevision, max(lead, 0)+maxKeyspaceRevisionLead)+revisionBumpHeadroom)
}
