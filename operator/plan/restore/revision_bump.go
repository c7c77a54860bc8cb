package restore

const (
	// revisionBumpHeadroom is a safety margin that is added to the revision bump. It covers how far a
	// keyspace's revision can advance between the operator's last observation and the shutdown of the
	// members, including the jump of about a million that a restore of the keyspace causes.
	revisionBumpHeadroom = 100_000_000
	// maxKeyspaceRevisionLead caps how much a keyspace's revision can raise the revision bump, beyond what
	// the default keyspace needs. A tenant can import a keyspace with any revision. Without the cap, that
	// could overflow the bump, or push revisions so high that spec.revisionBump of a later restore could not
	// exceed them.
	maxKeyspaceRevisionLead = 100_000_000_000
)

// inPlaceRevisionBump returns the amount to add to the restored revisions, so that the revision of no
// non-default keyspace goes backwards. lead is how many revisions the default keyspace is ahead of the
// backup.
//
// The revision of each keyspace in the backup is unknown: older Jobs do not report it, and thousands would
// not fit into a termination message. A bump above the highest current revision is enough for any backup, and
// also for keyspaces that the backup lacks. That is often more than necessary, so a smaller spec.revisionBump
// is raised instead of rejected. Clients cannot tell the difference, because all earlier revisions count as
// compacted.
func (w *State) inPlaceRevisionBump(lead int64) int64 {
	if w.Cluster.HighestKeyspaceRevision == 0 {
		return w.RevisionBump
	}
	return max(w.RevisionBump, min(w.Cluster.HighestKeyspaceRevision, max(lead, 0)+maxKeyspaceRevisionLead)+revisionBumpHeadroom)
}
