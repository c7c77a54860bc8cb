// Package cluster decides what the operator does next for a MetaStoreCluster. It owns
// the order of priorities, the conditions under which a member may stop or leave
// without costing the quorum, and the deadline of each wait.
//
// Next is pure: the same World gives the same Decision. A Decision is exactly one step with
// its reason, or a wait with its reason and its deadline. The planner remembers nothing:
// everything is in the World. So an operator that stops between any two steps can later
// continue. The controller makes the World, takes the step, and reports.
package cluster

import (
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// MemberID is the ID of a member in its cluster; never 0 for a real member.
type MemberID uint64

// World is everything that a decision may depend on, observed at one time.
type World struct {
	// Now is when the world was observed. The planner reads no other clock.
	Now    time.Time
	Spec   Spec
	TLS    TLS
	Auth   Auth
	Limits Limits
	// SpecError says in one sentence why the spec cannot be carried out; empty if it can.
	// Settings and pod templates then stay as they are.
	SpecError string
	// Deleting says that the cluster object is being deleted.
	Deleting bool
	// NamespaceDeleting says that the cluster's namespace is being deleted, so that
	// nothing can be created in it. It is only looked up when a backup or a volume
	// depends on it.
	NamespaceDeleting bool
	// ObjectsToApply names the owned objects that are missing or differ from what they
	// should be, in the order in which to apply them. The StatefulSet and the settings
	// are not among them.
	ObjectsToApply []string
	// NamesTaken is a sentence about foreign objects whose names the members need, and about
	// what to do; empty: there are none.
	NamesTaken string
	// Leftover is the "Kind/name" of an object that Kubernetes still has to delete with an
	// earlier cluster of the same name; empty if there is none.
	Leftover string
	// ContestedObjects names, in one sentence each, the objects that somebody else
	// changes back each time. For now they do not count as different.
	ContestedObjects []string
	// SettingsDiffer says that the written start-up settings differ from MemberConfigs.
	SettingsDiffer bool
	// StatefulSet is nil if there is none.
	StatefulSet *StatefulSet
	// Pods and Volumes are keyed by ordinal. They include ordinals beyond
	// StatefulSet.Replicas.
	Pods    map[int]Pod
	Volumes map[int]Volume
	// Bootstrapped says that the cluster has served at some time. Any trace of that
	// counts. Invariant: once true, it never turns false while a volume is left.
	Bootstrapped bool
	// ListKnown says that Members comes from a linearizable read. Otherwise nothing is
	// known of the membership, and Members is empty.
	ListKnown bool
	Members   []Member
	// ClusterID is the cluster of Members. KnownClusterID is the cluster in the status; 0:
	// there is none.
	ClusterID, KnownClusterID uint64
	// ForeignAnswers says that the answers come from members of another cluster. See
	// DropForeignAnswers.
	ForeignAnswers bool
	// Alarms are known when ListKnown is true.
	Alarms []Alarm
	// Survivors holds the answering members whose identity matches the one recorded at their
	// claim. They are only asked while there is no quorum.
	Survivors map[int]Survivor
	// RecoveryAllowed says that the user allows the operator to start this cluster anew
	// from a survivor.
	RecoveryAllowed bool
	// NextPermission is the value of the annotation that would allow this. PermissionUsed says
	// that the annotation has an old value, which was already used.
	NextPermission string
	PermissionUsed bool
	// Recovery is the recovery from a lost quorum that is under way; nil if there is
	// none.
	Recovery *Recovery
	// Restore is the restore that is under way; nil if there is none.
	Restore *Restore
	// RestoreFailed says why the restore that fills the new cluster has failed; empty if
	// it has not.
	RestoreFailed string
	// HasOldData says that the cluster is to begin with a restore, but its volumes hold
	// the data of an earlier cluster of the same name.
	HasOldData bool
	// Restored says that the cluster's data come from a restore. Volumes with another token
	// then hold the data from before the restore.
	Restored bool
	// ClassMissing says in one sentence that the spec's storage class does not exist, and
	// what to do; empty if it exists. It is looked up when a volume has another class.
	ClassMissing string
	// Revision is the newest revision of the keys that an answering member has reported.
	Revision int64
	// SettingsRecovery is the word of the recovery that the written settings ask of a member;
	// empty if they ask for none.
	SettingsRecovery string
	// HasFinalizer says that the cluster object has the operator's finalizer, so its deletion
	// waits for the operator.
	HasFinalizer bool
	// LastBackup has to be complete before the cluster is deleted, UpdateBackup before
	// its members get another image. Each is nil if none is wanted.
	LastBackup, UpdateBackup *Backup
	// KeyspaceBackups are the keyspaces that need the cluster for a final backup.
	KeyspaceBackups KeyspaceBackups
	// Operation is the running operation, as last reported in the status. If it is lost, only
	// the start of a wait is lost with it.
	Operation Operation
}

// Spec is the part of the cluster's spec that the planner needs.
type Spec struct {
	// Replicas is the wanted number of voters; at least 1.
	Replicas int
	// VolumeBytes is the wanted size of each data volume; 0 when there are none.
	VolumeBytes int64
	// AutoGrowBytes is the size up to which volumes grow by themselves; 0 if they do
	// not.
	AutoGrowBytes int64
	// QuotaFollowsVolume says that the quota grows with the volume, since the spec sets
	// none.
	QuotaFollowsVolume bool
	Repair             Repair
	// Paused: nothing is changed. Hibernated: all pods stop, and the volumes stay.
	Paused, Hibernated bool
	// OnDelete: users restart the working members for a change, the operator does not.
	OnDelete bool
	// MinReady is how long a restarted member must have been ready before the next one
	// is restarted.
	MinReady time.Duration
	// DeleteVolumes says that the volumes are deleted with the cluster.
	DeleteVolumes bool
	// BootstrapRestore is the restore that fills the new cluster; empty for none.
	BootstrapRestore string
	// BackupThenDelete says that the volumes are deleted with the cluster once a last
	// backup is complete.
	BackupThenDelete bool
}

// Repair limits which data the planner may give up by itself.
type Repair struct {
	// Manual: the planner gives up no member's data.
	Manual bool
	// Grace replaces the limits RepairGrace and LostGrace; 0 keeps them.
	Grace time.Duration
	// ReplaceLost: a member whose node does not respond is replaced.
	ReplaceLost bool
	// RecoverQuorum: once a quorum is lost for certain, the recovery needs no
	// permission.
	RecoverQuorum bool
}

// Limits are the planner's timeouts and thresholds.
type Limits struct {
	// StartTimeout is how long a pod may take until its member serves.
	StartTimeout time.Duration
	// SilentGrace is how long the member of a running pod must have been unready and
	// silent before it counts as broken.
	SilentGrace time.Duration
	// JoinTimeout is how long a learner may take until it can be promoted.
	JoinTimeout time.Duration
	// RepairGrace is how long a member must have been failing before its data are given
	// up.
	RepairGrace time.Duration
	// LostGrace is the same for a node that does not respond and for a lost quorum.
	LostGrace time.Duration
	// StaleSettings is how long a new pod may see settings from before it was made.
	StaleSettings time.Duration
	// ClaimGrace is how long after its creation a pod may be seen without its claim:
	// claims come from another cache, which may be behind.
	ClaimGrace time.Duration
	// RepairInterval is the least age at which a volume is given up, so that a member
	// that fails again and again is not replaced in a tight loop.
	RepairInterval time.Duration
	// ObjectTimeout is how long Kubernetes' controllers may take to make or delete an
	// object.
	ObjectTimeout time.Duration
	// GrowTimeout is how long a file system may take to grow while its pod runs. A kubelet
	// may notice after two minutes that the volume has grown.
	GrowTimeout time.Duration
	// GrowUnusedTimeout is how long a member may be away for its volume to grow. Kubernetes
	// may need five minutes to ask the driver again, and some more to detach the volume.
	GrowUnusedTimeout time.Duration
	// PeerURLPause is the time between two changes of a peer URL. It is enough for a
	// member to notice that it has lost its leader.
	PeerURLPause time.Duration
	// DefragmentInterval is the least time between two defragmentations of a member.
	DefragmentInterval time.Duration
	// DefragmentTurn is how long an announced defragmentation may fail, or wait for an
	// operator that is away. Then it is the turn of the next member. So a member that cannot
	// be defragmented does not block the others.
	DefragmentTurn time.Duration
	// RestoreTimeout is how long a restore may work on the first member's volume before
	// the wait is reported as stalled.
	RestoreTimeout time.Duration
	// BackupTimeout is how long a backup may take before the wait for it is reported
	// as stalled; its own deadline ends it.
	BackupTimeout time.Duration
	// MaxLag is how many log entries a member may be behind and still count as caught
	// up.
	MaxLag uint64
}

// DefaultLimits are the limits used in production.
func DefaultLimits() Limits {
	return Limits{
		StartTimeout:       5 * time.Minute,
		SilentGrace:        10 * time.Second,
		JoinTimeout:        30 * time.Minute,
		RepairGrace:        30 * time.Second,
		LostGrace:          5 * time.Minute,
		StaleSettings:      30 * time.Second,
		ClaimGrace:         30 * time.Second,
		RepairInterval:     2 * time.Minute,
		ObjectTimeout:      2 * time.Minute,
		GrowTimeout:        5 * time.Minute,
		GrowUnusedTimeout:  15 * time.Minute,
		PeerURLPause:       3 * time.Second,
		RestoreTimeout:     time.Hour,
		MaxLag:             1000,
		DefragmentInterval: 10 * time.Second,
		DefragmentTurn:     2 * time.Minute,
		BackupTimeout:      time.Hour,
	}
}

// StatefulSet is the observed StatefulSet.
type StatefulSet struct {
	Replicas int
	// Differs says that the StatefulSet is not what the spec asks for. Its replicas and
	// its claim template do not count.
	Differs bool
	// ClaimsDiffer says that the claim template has the wrong size or storage class.
	ClaimsDiffer bool
	// Observed says that the StatefulSet controller has seen the newest generation, so
	// that Revision can be trusted.
	Observed bool
	// Refused says why Kubernetes does not create one of its pods, and what to do about
	// it, in one sentence; empty if no pod is refused.
	Refused string
	// Revision is the revision of the newest pod template.
	Revision    string
	Terminating bool
	// Modes are the TLS modes of its pod template.
	Modes v1alpha1.TLSModes
}

// Pod is one observed pod.
type Pod struct {
	Revision  string
	CreatedAt time.Time
	Ready     bool
	// ReadyChangedAt is when Ready last changed. WasReady says that the pod has been ready at
	// some time.
	ReadyChangedAt time.Time
	WasReady       bool
	// Running says that the server's container is running, and StartedAt since when; zero if it
	// is not.
	Running   bool
	StartedAt time.Time
	// ExitCode is the server's last exit code while it is not running; 0 otherwise.
	ExitCode int
	// Waiting is why the server does not run, in the words of the kubelet or the
	// scheduler; empty if it does.
	Waiting string
	// Unscheduled says that no node takes the pod.
	Unscheduled bool
	// ViolatesSpread says that a topology spread constraint is among the reasons for that.
	ViolatesSpread bool
	Terminating    bool
	TerminatingAt  time.Time
	// NodeGone says that the pod's Node object does not exist any more, NodeDown that it
	// exists but the node has not responded for a while.
	NodeGone, NodeDown bool
	// Refused says why the kubelet cannot start the server until a person helps, and
	// how, in one sentence; empty if it can, or if the reason is not known.
	Refused string
	// Modes are the TLS modes that its server was started with.
	Modes v1alpha1.TLSModes
	// Kept says that the pod has the finalizer that keeps it until ReleasePod.
	Kept bool
	// NeedsRestart says why the pod needs a restart although its template is the newest;
	// empty if it does not.
	NeedsRestart Restart
}

// Restart is the purpose of restarting a pod.
type Restart string

const (
	// ToRaiseQuota: the quota that the member started with has stopped the cluster, and
	// there is a larger one now.
	ToRaiseQuota Restart = "to get a larger quota"
	// ToGrow: the file system does not grow while a pod uses it.
	ToGrow Restart = "to have its volume grow"
	// ToGrowUnused: the volume does not grow while a pod uses it.
	ToGrowUnused Restart = "to have its volume grow while no pod uses it"
)

// Volume is the claim of one ordinal with its volume.
type Volume struct {
	CreatedAt time.Time
	// RequestBytes is the size that the claim requests.
	RequestBytes int64
	// CapacityBytes is the volume's real size, which follows RequestBytes.
	CapacityBytes int64
	// Stuck says that the volume does not grow although its claim asks for more.
	Stuck bool
	// Unbound says that the claim never got a volume. If it never will, ClassMissing
	// says in one sentence why, and what to do.
	Unbound      bool
	ClassMissing string
	// OtherClass says that the claim has another storage class than the spec.
	OtherClass bool
	// Expandable says that the storage class lets the claim grow.
	Expandable  bool
	Terminating bool
	// Lost says that the claim's volume does not exist any more.
	Lost bool
	// NodeGone says that the volume is bound to nodes that do not exist any more.
	NodeGone bool
	// Unmarked says that the claim lacks the operator's labels, or the annotations that keep
	// Argo CD from deleting it.
	Unmarked bool
	// Owned says that the cluster owns the claim, which is then deleted with it.
	Owned bool
	// HasFinalizer says that the claim has the finalizer that keeps it until
	// ReleaseVolume.
	HasFinalizer bool
	// Member is the member whose data are on the volume, as recorded at the claim; 0 if
	// none is recorded yet.
	Member MemberID
	// Cluster is the cluster of that member, as recorded at the claim; 0 if none is.
	Cluster uint64
	// PeerTLS says that the member's peer URL has TLS, as recorded at the claim.
	PeerTLS bool
	// OtherToken says that the cluster token recorded at the claim belongs to another cluster.
	OtherToken bool
	// LacksRequests says that the claim's list of carried-out requests is shorter than the
	// list at other claims.
	LacksRequests bool
}

// Member is one row of the membership list, with what the member itself reports.
type Member struct {
	ID MemberID
	// Ordinal comes from the claim that records the member, or else from the pod in its peer
	// URL; -1 for a member that the operator did not make.
	Ordinal int
	// OtherURL says that its peer URL does not lead to its pod.
	OtherURL bool
	Learner  bool
	// Started says that it has served at least once.
	Started bool
	// Answers says that it answered this time, and with this ID.
	Answers bool
	Leader  bool
	// Leaderless says that it answered and knows no leader.
	Leaderless bool
	// PeerTLS says that its peer URL has TLS.
	PeerTLS bool
	// Lag is how many log entries it is behind the newest known commit.
	Lag uint64
	// DBBytes is the size of its data, UsedBytes the part that is in use, and QuotaBytes
	// the limit for it; 0 for no limit.
	DBBytes, UsedBytes, QuotaBytes int64
	// Compacted says that it has no history older than the newest revision.
	Compacted bool
}

// Operation is the step or the wait that the status last reported.
type Operation struct {
	Type      v1alpha1.OperationType
	Ordinal   int
	Reason    string
	StartedAt time.Time
}
