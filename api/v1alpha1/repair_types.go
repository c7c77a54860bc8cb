package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// AnnotationRecoverQuorum, on a MetaStoreCluster that has lost quorum, approves forcing a new cluster from
// the most up-to-date surviving member. The operator removes it once quorum is restored. Its value is the
// cluster's name, then NAME/2, NAME/3 and so on: each works only once, because a GitOps tool may reapply it.
const AnnotationRecoverQuorum = "metastore.io/recover-quorum"

// RepairMode determines what happens to a member whose data is lost or corrupt.
//
// +kubebuilder:validation:Enum=Automatic;Manual
type RepairMode string

const (
	// RepairAutomatic replaces the member, provided that the others have quorum.
	RepairAutomatic RepairMode = "Automatic"
	// RepairManual only reports the member. A replacement is added once the user has removed it from the
	// cluster.
	RepairManual RepairMode = "Manual"
)

// LostNodePolicy determines what happens to a member whose node is unreachable.
//
// +kubebuilder:validation:Enum=Wait;Replace
type LostNodePolicy string

const (
	// LostNodeWait waits until the node returns or its Node object is deleted.
	LostNodeWait LostNodePolicy = "Wait"
	// LostNodeReplace replaces the member and deletes its volume.
	LostNodeReplace LostNodePolicy = "Replace"
)

// QuorumLossPolicy determines what happens when a majority of the members has lost its data.
//
// +kubebuilder:validation:Enum=Wait;Recover
type QuorumLossPolicy string

const (
	// QuorumLossWait waits for the user to approve a recovery.
	QuorumLossWait QuorumLossPolicy = "Wait"
	// QuorumLossRecover forces a new cluster from the most up-to-date surviving member.
	QuorumLossRecover QuorumLossPolicy = "Recover"
)

// RepairSpec configures automatic repair after the loss of a member, a node or quorum.
type RepairSpec struct {
	// Mode determines what happens to a member whose data is lost or corrupt. Automatic (default) replaces it
	// if the others have quorum. Manual only reports it; a replacement is added once you remove it from the
	// cluster.
	//
	// +optional
	Mode RepairMode `json:"mode,omitempty"`

	// GracePeriod is how long a failure must last before the operator discards data, such as 30s or 5m.
	// Defaults to 30s for lost or corrupt data, and 5m for a lost node or lost quorum.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.matches('^([0-9]+(h|m|s))+$') && duration(self) >= duration('1s') && duration(self) <= duration('24h')",messageExpression="'repair.gracePeriod is %s; must be a duration such as 30s or 5m, between 1s and 24h'.format([self])"
	GracePeriod *metav1.Duration `json:"gracePeriod,omitempty"`

	// LostNode determines what happens to a member whose node is unreachable. Wait (default) waits for the
	// node. Replace replaces the member and its volume. With either policy, a member whose volume is bound to
	// a deleted Node is considered lost.
	//
	// +optional
	LostNode LostNodePolicy `json:"lostNode,omitempty"`

	// QuorumLoss determines what happens when quorum is permanently lost because too many members have lost
	// their data. Wait (default) waits for you to approve a recovery. Recover forces a new cluster from the
	// most up-to-date surviving member, losing any writes that only the lost members had.
	//
	// +optional
	QuorumLoss QuorumLossPolicy `json:"quorumLoss,omitempty"`
}

// LostQuorumStatus summarizes the state of the members while there is no quorum.
type LostQuorumStatus struct {
	// Members is the total number of members.
	Members int32 `json:"members"`

	// Lost is the number of members known to have lost their data.
	Lost int32 `json:"lost"`

	// Silent is the number of members that do not respond but may still have data.
	Silent int32 `json:"silent"`

	// Survivor is the member that a recovery would force a new cluster from, if there is one.
	//
	// +optional
	Survivor string `json:"survivor,omitempty"`
}

// RecoveryStatus describes the last recovery from quorum loss.
type RecoveryStatus struct {
	// Survivor is the member that the new cluster was forced from.
	Survivor string `json:"survivor"`
	// Word is an ID that keeps the survivor from running this recovery twice.
	Word string `json:"word"`
	// AllowedBy is what approved the recovery: Annotation or Spec.
	AllowedBy string `json:"allowedBy"`
	// StartedAt is when the recovery started.
	StartedAt metav1.Time `json:"startedAt"`
	// Candidates is the state of each member at the start of the recovery. The one with the most up-to-date
	// Raft log is chosen.
	//
	// +optional
	// +listType=map
	// +listMapKey=member
	Candidates []RecoveryCandidate `json:"candidates,omitempty"`
}

// RecoveryCandidate is one member of a cluster that has lost its quorum.
type RecoveryCandidate struct {
	// Member is the name of the member's pod.
	Member string `json:"member"`
	// Answers is true if the member responded.
	Answers bool `json:"answers"`
	// LogTerm is the term of the member's last Raft log entry.
	//
	// +optional
	LogTerm int64 `json:"logTerm,omitempty"`
	// LogIndex is the index of the member's last Raft log entry.
	//
	// +optional
	LogIndex int64 `json:"logIndex,omitempty"`
	// CommittedIndex is the member's commit index.
	//
	// +optional
	CommittedIndex int64 `json:"committedIndex,omitempty"`
	// Finding says why the member is lost. Empty if it may come back.
	//
	// +optional
	Finding string `json:"finding,omitempty"`
}
