// Package replica decides how to apply spec.replicaOf, for both MetaStoreClusters and MetaStoreKeyspaces. The
// members do the work and record a promotion with the data, so neither an old manifest nor a lost status can
// turn a promoted store back into a replica.
package replica

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
)

// tagPrefix starts the tags of the replicas that the operator has configured.
const tagPrefix = "operator/"

// State is the desired and observed state of replication for one store.
type State struct {
	// Spec is spec.replicaOf, or nil.
	Spec *v1alpha1.ReplicaSpec
	// Source is the source in Spec, with the contents of its Secrets. It is invalid if SourceProblem is set.
	Source        member.ReplicaSource
	SourceProblem string
	// NotAllowed, if set, explains why the object may not have Spec.
	NotAllowed string
	// LastPromote is status.replica.promote.
	LastPromote v1alpha1.PromotionMode
	Observed    member.Replica
}

// Action is a request to the members.
type Action string

const (
	NoAction     Action = ""
	Start        Action = "StartReplica"
	Promote      Action = "PromoteReplica"
	ForcePromote Action = "ForcePromoteReplica"
	Detach       Action = "DetachReplica"
	Abort        Action = "AbortReplica"
)

// Decision is the next action, or else the reason why the spec cannot be applied, if any.
type Decision struct {
	Action Action
	// DiscardDataAtRevision is a parameter of Start.
	DiscardDataAtRevision int64
	Problem               string
}

// Tag identifies a source's configuration. salt keeps equal passwords of different objects from having equal tags.
func Tag(salt string, s member.ReplicaSource, discardDataAtRevision int64) string {
	return fmt.Sprintf("%s%x/%d", tagPrefix, sha256.Sum256(fmt.Appendf(nil, "%q %q", salt, s)), discardDataAtRevision)
}

// Next returns the next step.
func Next(w State) Decision {
	spec := w.Spec
	r := w.Observed
	if spec == nil {
		spec = &v1alpha1.ReplicaSpec{}
	}
	isPromotionPending := r.PromotionRequested || r.PromotionError != ""
	isOwn := strings.HasPrefix(r.Tag, tagPrefix)
	// Discard the data only once, and not again when a Secret changes.
	discard := spec.DiscardDataAtRevision
	if isOwn && strings.HasSuffix(r.Tag, fmt.Sprint("/", discard)) {
		discard = 0
	}
	switch {
	case w.Spec == nil && r.Phase == v1alpha1.ReplicaStarting && isOwn:
		return Decision{Action: Abort}
	case w.Spec == nil, r.Phase == v1alpha1.ReplicaPromoted && spec.Promote != "":
		return Decision{}
	case DemotionProblem(spec, r) != "":
		return Decision{Problem: DemotionProblem(spec, r)}
	case w.NotAllowed != "":
		return Decision{Problem: w.NotAllowed}
	// A promotion that was requested from the command line is left alone.
	case spec.Promote == "" && w.LastPromote != "" && isPromotionPending:
		return Decision{Action: Abort}
	// Otherwise, two stores that both have the field would take over from each other forever.
	case !r.HasSource && spec.Promote != "":
		return Decision{
			Problem: "spec.replicaOf.promote is set, but this is not a replica; " +
				"remove spec.replicaOf to keep the store as it is, or remove spec.replicaOf.promote to start replicating",
		}
	case spec.Promote == v1alpha1.PromotionForce:
		return Decision{Action: ForcePromote}
	case spec.Promote == v1alpha1.PromotionDetach:
		return Decision{Action: Detach}
	case w.SourceProblem != "":
		return Decision{Problem: w.SourceProblem}
	case discard != 0 && spec.Promote != "":
		return Decision{
			Problem: "spec.replicaOf.discardDataAtRevision cannot be applied while spec.replicaOf.promote is set; remove one of them",
		}
	case r.Tag != w.Source.Tag:
		return Decision{Action: Start, DiscardDataAtRevision: discard}
	case spec.Promote != "" && !isPromotionPending:
		return Decision{Action: Promote}
	}
	return Decision{}
}

// DemotionProblem explains why a promoted store stays writable although spec asks for a replica, or returns "".
//
// The members only compare discardDataAtRevision with the revision, which a manifest from before the promotion can
// match: an idle keyspace has the same revision after each of its promotions.
func DemotionProblem(spec *v1alpha1.ReplicaSpec, r member.Replica) string {
	wantsReplica := spec != nil && spec.Promote == ""
	isPrimary := r.Phase == v1alpha1.ReplicaPromoted && !r.Fenced
	if !wantsReplica || !isPrimary {
		return ""
	}
	demotionConfirmed := spec.Demote == r.PromotionID && spec.DiscardDataAtRevision != 0
	if demotionConfirmed {
		return ""
	}
	return fmt.Sprintf("spec.replicaOf asks for a replica, but this store was promoted and accepts writes; "+
		"to keep it as the primary, remove spec.replicaOf; to replace its data with the source's, stop its clients, "+
		"and set spec.replicaOf.demote to %s and spec.replicaOf.discardDataAtRevision to %d", r.PromotionID, r.Revision)
}
