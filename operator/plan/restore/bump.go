package restore

const (
	// bumpHeadroom covers the revisions that a keyspace reaches between the operator's last observation and
	// the shutdown of the members. That includes the jump of about a million after a restore of the keyspace.
	bumpHeadroom = 100_000_000
	// maxKeyspaceLead is how much further than the default keyspace another one is assumed to be ahead of
	// the backup, at most. A tenant can import any revision, and must not make the bump overflow, or
	// exceed what spec.revisionBump of a later restore can make up for.
	maxKeyspaceLead = 100_000_000_000
)

// inPlaceBump returns the revision bump with which no other keyspace goes back. lead is how far the
// default keyspace is ahead of the backup.
//
// The backup's revision of each keyspace is unknown: older Jobs do not report it, and thousands would not
// fit into a termination message. A bump above the highest current revision is enough for any backup, and
// also for keyspaces that the backup lacks. That bound is too coarse to refuse a restore, so the bump is
// raised instead. Clients cannot tell the difference, because all earlier revisions count as compacted.
func (w *World) inPlaceBump(lead int64) int64 {
	if w.Cluster.KeyspaceRevision == 0 {
		return w.Bump
	}
	return max(w.Bump, min(w.Cluster.KeyspaceRevision, max(lead, 0)+maxKeyspaceLead)+bumpHeadroom)
}
