// Package member holds the few calls that the operator makes to the members of a cluster:
// listing the members, asking for their status, and the four changes of membership and
// leadership.
//
// No call takes longer than its Options allow, and one Look costs one timeout, however many
// members are dead. A membership list is either linearizable or absent, so the planner never
// sees an old list from a cut-off member. Between calls, the package keeps only the tokens
// that members gave it for a password.
//
// The controller calls it; the planner sees only values made from its answers.
package member

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"strings"
)

// ErrNotFound is returned by Promote, Remove and MoveLeader when the cluster
// has no member with that ID; for Remove the caller may take it as done.
var ErrNotFound = errors.New("member not found")

// ErrNotReady means that the cluster has refused a change for a reason that normally passes: a
// learner has not caught up, a voter has only just connected, or the leader is changing. Nothing
// was changed, and the caller should retry.
var ErrNotReady = errors.New("not ready")

// ErrNoRoom is returned by Defragment when the member's volume has no room for it.
var ErrNoRoom = errors.New("the volume is too full")

// ID identifies a member; the cluster assigns it at AddLearner. Never 0.
type ID uint64

// Member is one row of the membership list.
type Member struct {
	ID ID
	// Name is empty until the member has started for the first time.
	Name       string
	PeerURLs   []string
	ClientURLs []string
	Learner    bool
}

// Status is a member's report about itself.
type Status struct {
	ID        ID
	ClusterID uint64
	// Leader is the member that this one follows; 0 when it knows of none.
	Leader  ID
	Learner bool
	// Version is MetaStore's own; empty when the server does not tell.
	Version string
	// RaftIndex is the highest committed index that the member knows.
	RaftIndex uint64
	// AppliedIndex never exceeds RaftIndex.
	AppliedIndex uint64
	RaftTerm     uint64
	// LogTerm and LogIndex are the last entry of the member's log; 0 where the
	// server does not tell.
	LogTerm, LogIndex uint64
	// OtherLogs has the same for each further Raft group of the member, by the group's ID; nil where the
	// server does not tell.
	OtherLogs map[int]LogEnd
	// Settings are the settings that the member runs with, as JSON: goMemLimitBytes and rocksdb,
	// with fields named as in EffectiveTuning. Empty when the server does not tell.
	Settings    string
	DBSizeBytes int64
	// DBUsedBytes is the part of DBSizeBytes that is in use.
	DBUsedBytes int64
	// QuotaBytes is how large the data may grow.
	QuotaBytes int64
	// Revision is the newest revision of the default keyspace.
	Revision int64
	// Written is a text that changes with every other write: to the keys of other keyspaces, and
	// to users and roles. Empty when the server does not tell.
	Written string
	// Alarms are the whole cluster's alarms, as this member knows them.
	Alarms []Alarm
	// Compacted says that no older revision than the newest is left. It is asked
	// for only while there is a NOSPACE alarm.
	Compacted bool
	// Errors are the alarms and faults that the member reports.
	Errors []string
}

// LogEnd is the last entry of a log.
type LogEnd struct{ Term, Index uint64 }

// The types of alarms, as etcd names them.
const (
	NoSpace = "NOSPACE"
	Corrupt = "CORRUPT"
)

// Alarm is an alarm of a member; Member is 0 if the alarm concerns the whole cluster.
type Alarm struct {
	Type   string
	Member ID
}

// View is one look at a cluster.
type View struct {
	// Members is the linearizable membership list, sorted by ID; empty exactly
	// when ListErr is set.
	Members []Member
	// ClusterID is the cluster that they belong to.
	ClusterID uint64
	// ListErr says why there is no list: no member could confirm it with a
	// quorum in time.
	ListErr error
	// Status has an entry for each endpoint that answered.
	Status map[string]Status
	// Errs has an entry for each endpoint that did not.
	Errs map[string]error
	Auth Auth
}

// Credentials identify the operator to members. The zero value is for members that check
// nobody.
type Credentials struct {
	// TLS is used for https endpoints; nil for the system's authorities.
	TLS *tls.Config
	// Cluster identifies the cluster; no other one ever has the same text.
	Cluster string
	// Root lists possible passwords of the user root. They are tried in order.
	Root []string
}

// Alarms returns the alarms that any answering member knows, sorted.
func (v View) Alarms() []Alarm {
	var out []Alarm
	for _, s := range v.Status {
		for _, a := range s.Alarms {
			if !slices.Contains(out, a) {
				out = append(out, a)
			}
		}
	}
	slices.SortFunc(out, func(a, b Alarm) int { return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Member, b.Member)) })
	return out
}

// Revision returns the newest revision that any answering member has.
func (v View) Revision() int64 {
	var newest int64
	for _, s := range v.Status {
		newest = max(newest, s.Revision)
	}
	return newest
}

// Written joins what the answering members report about writes that Revision does not cover.
// It changes with every such write, and also if a member is behind.
func (v View) Written() string {
	var all []string
	for _, s := range v.Status {
		all = append(all, s.Written)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), ".")
}

// Access connects the operator to the members of a cluster. All methods may run concurrently.
// Endpoints are client URLs; a call that changes the cluster tries them one after the other
// until a member accepts it.
type Access interface {
	Users
	Groups
	Upgrades
	// Look asks every endpoint at once.
	Look(ctx context.Context, endpoints []string) View
	// AddLearner returns when the change is committed.
	AddLearner(ctx context.Context, endpoints []string, peerURL string) (ID, error)
	// UpdatePeerURL changes where the others reach a member.
	UpdatePeerURL(ctx context.Context, endpoints []string, id ID, peerURL string) error
	// Promote makes a learner a voter; ErrNotReady while it lags.
	Promote(ctx context.Context, endpoints []string, id ID) error
	// Remove takes a member out of the cluster for ever.
	Remove(ctx context.Context, endpoints []string, id ID) error
	// MoveLeader asks the leader, at its own endpoint, to hand over.
	MoveLeader(ctx context.Context, leaderEndpoint string, to ID) error
	// Compact gives up all history before a revision. It succeeds if that is gone already.
	Compact(ctx context.Context, endpoints []string, revision int64) error
	// Defragment makes the member at the endpoint return free space to its volume. If the member
	// was reached, the call succeeds even at its time limit, since the member goes on by itself.
	// It returns ErrNoRoom if the volume has no room for a defragmentation.
	Defragment(ctx context.Context, endpoint string) error
	// Disarm clears an alarm.
	Disarm(ctx context.Context, endpoints []string, a Alarm) error
}
