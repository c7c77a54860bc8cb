// Package member is the operator's client for the members of a cluster. It reads their status and the member
// list, changes membership and leadership, runs maintenance, and manages authentication, keyspaces, Raft
// groups, replicas and feature levels.
//
// Every call is bounded by a timeout in Options, and Observe costs one timeout regardless of how many members
// are down. A member list is either linearizable or absent, so the planner never sees a stale list from a
// partitioned member. The only state kept between calls is a cache of auth tokens.
//
// Only controllers call this package. Planners see just the values derived from its results.
package member

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"strings"
)

// ErrMemberNotFound is returned by PromoteLearner, RemoveMember and MoveLeader if the cluster has no member with
// that ID. The caller of RemoveMember may treat it as success.
var ErrMemberNotFound = errors.New("member not found")

// ErrTemporarilyRejected means that the cluster rejected a change for a transient reason: a learner has not
// caught up, a voter has only just connected, or the leader is changing. Nothing was changed, and the caller
// should retry.
var ErrTemporarilyRejected = errors.New("not ready")

// ErrVolumeFull is returned by Defragment if the member's volume has too little free space.
var ErrVolumeFull = errors.New("the volume is too full")

// ID identifies a member. The cluster assigns it in AddLearner, and it is never 0.
type ID uint64

// Member is one entry of the member list.
type Member struct {
	ID ID
	// Name is empty until the member has started for the first time.
	Name       string
	PeerURLs   []string
	ClientURLs []string
	IsLearner  bool
}

// Status is a member's response to the Status RPC, including MetaStore's additional response headers.
type Status struct {
	ID        ID
	ClusterID uint64
	// LeaderID is the current leader according to this member, or 0 if it knows none.
	LeaderID  ID
	IsLearner bool
	// Version is the MetaStore version, or empty if the server does not report it.
	Version string
	// RaftIndex is the highest committed index that the member knows.
	RaftIndex uint64
	// AppliedIndex is the index of the last Raft log entry that the member has applied. It never exceeds
	// RaftIndex.
	AppliedIndex uint64
	RaftTerm     uint64
	// LastLogTerm and LastLogIndex identify the last entry of the member's Raft log. They are 0 if the server does
	// not report them.
	LastLogTerm, LastLogIndex uint64
	// LastLogEntryByGroup holds the last log entry of each additional Raft group, by group ID. It is nil if the server
	// does not report them.
	LastLogEntryByGroup map[int]RaftLogPosition
	// EffectiveTuningJSON holds the memory and RocksDB settings that the member is running with, as JSON in
	// the format of v1alpha1.EffectiveTuning (goMemLimitBytes and rocksdb). It is empty if the server does
	// not report them.
	EffectiveTuningJSON string
	DBSizeBytes         int64
	// DBUsedBytes is the part of DBSizeBytes that is in use.
	DBUsedBytes int64
	// QuotaBytes is the backend quota.
	QuotaBytes int64
	// IndexMemory is zero if the server does not report it.
	IndexMemory IndexMemory
	// Revision is the newest revision of the default keyspace.
	Revision int64
	// WriteFingerprint is an opaque value that changes with every write that does not increase Revision:
	// writes to non-default keyspaces, and changes to users and roles. It is empty if the server does not
	// report it.
	WriteFingerprint string
	// Alarms are the whole cluster's alarms, as this member knows them.
	Alarms []Alarm
	// IsFullyCompacted is true if all history before the current revision has been compacted. It is checked only
	// while there is a NOSPACE alarm.
	IsFullyCompacted bool
	// Errors are the alarms and other errors that the member reports.
	Errors []string
}

// RaftLogPosition identifies the last entry of a Raft log.
type RaftLogPosition struct{ Term, Index uint64 }

// The types of alarms, as etcd names them.
const (
	AlarmNoSpace = "NOSPACE"
	AlarmCorrupt = "CORRUPT"
)

// Alarm is an alarm of a member. MemberID is 0 if the alarm concerns the whole cluster.
type Alarm struct {
	Type     string
	MemberID ID
}

// ClusterView is a snapshot of the member list, member statuses and authentication state, as returned by
// Observe.
type ClusterView struct {
	// Members is the member list from a linearizable read, sorted by ID. It is empty if and only if
	// MemberListErr is set.
	Members []Member
	// ClusterID is the ID of the cluster that Members belong to.
	ClusterID uint64
	// MemberListErr is set if no member could confirm the member list with a quorum in time.
	MemberListErr error
	// StatusByEndpoint has an entry for each endpoint that responded.
	StatusByEndpoint map[string]Status
	// ErrByEndpoint has an entry for each endpoint that did not respond.
	ErrByEndpoint map[string]error
	Auth          AuthState
}

// Credentials authenticate the operator to the members. The zero value is for clusters without TLS and
// authentication.
type Credentials struct {
	// TLS is used for https endpoints. If it is nil, the system's root CAs are used.
	TLS *tls.Config
	// TokenCacheKey identifies the cluster in the client's cache of auth tokens. It must be unique to the
	// cluster.
	TokenCacheKey string
	// RootPasswords lists the candidate passwords of the root user. They are tried in order.
	RootPasswords []string
}

// Alarms returns the sorted union of the alarms that the responding members report.
func (v ClusterView) Alarms() []Alarm {
	var out []Alarm
	for _, s := range v.StatusByEndpoint {
		for _, a := range s.Alarms {
			if !slices.Contains(out, a) {
				out = append(out, a)
			}
		}
	}
	slices.SortFunc(out, func(a, b Alarm) int { return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.MemberID, b.MemberID)) })
	return out
}

// HighestRevision returns the highest revision that any responding member reports.
func (v ClusterView) HighestRevision() int64 {
	var newest int64
	for _, s := range v.StatusByEndpoint {
		newest = max(newest, s.Revision)
	}
	return newest
}

// WriteFingerprint returns an opaque value that changes with every write to a non-default keyspace, and with
// every change to users and roles. It is computed from all responding members, so it can also change when a
// lagging member catches up.
func (v ClusterView) WriteFingerprint() string {
	var all []string
	for _, s := range v.StatusByEndpoint {
		all = append(all, s.WriteFingerprint)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), ".")
}

// Client is the operator's interface to the members of a cluster. All methods are safe for concurrent use.
// Endpoints are client URLs. A call that changes the cluster tries them in turn until a member accepts it.
type Client interface {
	AuthAdmin
	RaftGroupAdmin
	ReplicaAdmin
	UpgradeAdmin
	UsageReader
	// Observe fetches the status, the member list and the authentication state from all endpoints
	// concurrently.
	Observe(ctx context.Context, endpoints []string) ClusterView
	// AddLearner adds a learner with the given peer URL, and returns its ID once the change is committed.
	AddLearner(ctx context.Context, endpoints []string, peerURL string) (ID, error)
	// UpdatePeerURL changes the peer URL of a member.
	UpdatePeerURL(ctx context.Context, endpoints []string, id ID, peerURL string) error
	// PromoteLearner promotes a learner to a voter. It returns ErrTemporarilyRejected while the learner is lagging.
	PromoteLearner(ctx context.Context, endpoints []string, id ID) error
	// RemoveMember permanently removes a member from the cluster.
	RemoveMember(ctx context.Context, endpoints []string, id ID) error
	// MoveLeader transfers leadership. It must be sent to the leader's own endpoint.
	MoveLeader(ctx context.Context, leaderEndpoint string, to ID) error
	// Compact discards the history before a revision. It succeeds if that history is already compacted.
	Compact(ctx context.Context, endpoints []string, revision int64) error
	// CompactKeyspace starts to discard all history of the non-default keyspace with that ID.
	CompactKeyspace(ctx context.Context, endpoints []string, id uint32) error
	// Defragment makes the member at the endpoint reclaim unused space. If the member was reached, a timeout
	// counts as success, because the defragmentation continues in the background. It returns ErrVolumeFull if
	// the volume has too little free space.
	Defragment(ctx context.Context, endpoint string) error
	// DisarmAlarm clears an alarm.
	DisarmAlarm(ctx context.Context, endpoints []string, a Alarm) error
}
