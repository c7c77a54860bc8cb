package metastorepb

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Name returns the phase as users see it, such as Following.
func (p ReplicaPhase) Name() string {
	name := strings.TrimPrefix(p.String(), "REPLICA_")
	return name[:1] + strings.ToLower(name[1:])
}

// IsStandbyLoading reports whether a standby has a keyspace that has never caught up, and is not failing.
// It is false while the default keyspace is failing, so that callers report that error instead of waiting.
func (s *ReplicaStatusResponse) IsStandbyLoading() bool {
	isLoading := func(r *Replica) bool { return r.Source != nil && r.SyncedAtMillis == 0 && r.Error == "" }
	if !s.GetReplica().GetAllKeyspaces() || s.Replica.Error != "" {
		return false
	}
	return isLoading(s.Replica) || slices.ContainsFunc(s.Keyspaces, isLoading)
}

// Details describes the state of a replica, or its problem, in one line.
func (r *Replica) Details() string {
	switch {
	case r.Diverged:
		return "diverged: " + r.Error
	case r.Error != "":
		return "failing: " + r.Error
	case r.PromotionError != "":
		return "the promotion was refused: " + r.PromotionError
	case r.Phase == ReplicaPhase_REPLICA_STARTING, r.Phase == ReplicaPhase_REPLICA_LOADING:
		return "copying a snapshot of the source"
	case r.PromotionRequested:
		return "comparing hashes for the promotion"
	case r.Source != nil && r.Fenced:
		return "fenced on the source by another replica, so it stays fenced after a promotion"
	case r.Source != nil:
		return strings.Join(strings.Fields("follows "+r.Source.Keyspace+" "+strings.Join(r.Source.Endpoints, ",")), " ")
	case r.Fenced:
		return "fenced by a promoted replica, so it rejects writes"
	case r.Phase != ReplicaPhase_REPLICA_PROMOTED:
		return "not a replica"
	case r.Detached:
		return fmt.Sprintf("detached at revision %d; the source is unchanged, and the two now diverge", r.PromotedRevision)
	case !r.Forced:
		return fmt.Sprintf("promoted at revision %d; the source is fenced", r.PromotedRevision)
	}
	lost := "it never caught up with the source"
	fence := "the source is NOT fenced, so keep clients away from it"
	if r.SyncedAtMillis != 0 {
		lost = "writes that the source acknowledged after " + time.UnixMilli(r.SyncedAtMillis).
			UTC().Format(time.RFC3339) + " may be missing"
	}
	if r.SourceFenced {
		fence = "the source is fenced"
	}
	return fmt.Sprintf("promoted by force at revision %d; %s; %s", r.PromotedRevision, lost, fence)
}
