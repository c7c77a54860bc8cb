package state

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// ReplicaPhase says whether a keyspace is a replica of another store, and how far it has come. The values are
// stored, and must not change.
type ReplicaPhase string

const (
	// PhasePrimary is the phase of a keyspace that is not a replica.
	PhasePrimary ReplicaPhase = ""
	// PhaseStarting means that the keyspace waits for a snapshot of its source. Its own data is still intact.
	PhaseStarting ReplicaPhase = "Starting"
	// PhaseLoading means that the keyspace's data is being replaced with a snapshot, and cannot be read.
	PhaseLoading ReplicaPhase = "Loading"
	// PhaseFollowing means that the keyspace applies the changes of its source, and forwards writes to it.
	PhaseFollowing ReplicaPhase = "Following"
	// PhasePromoting means that forwarded writes are paused, and the source may be fenced.
	PhasePromoting ReplicaPhase = "Promoting"
)

// ForcedPromotionRevisionBump is added to the revision by a forced promotion, because clients may have seen
// revisions of the source that the replica lacks.
const ForcedPromotionRevisionBump = 1_000_000_000

var (
	// ErrReplica rejects a change that a replica can neither apply nor forward.
	ErrReplica = errors.New("the keyspace is a replica; make this change on its source, or promote the replica first")
	// ErrFenced rejects a request to a keyspace that a replica has fenced for its promotion.
	ErrFenced = errors.New("the keyspace is fenced, because a replica of it was promoted; use that replica")
	// ErrFirstLoad rejects a backup of a keyspace for which Keyspace.IsFirstLoad is true.
	ErrFirstLoad = errors.New("the keyspace is a replica that has not loaded its source's data yet; see metastore replica status")
	// ErrStaleReplication means that a replication command was based on a state that has changed since.
	ErrStaleReplication = errors.New("state: the keyspace's replication state has changed")
)

// Replication is a keyspace's role in replication between clusters; see package replication for the protocol. A
// published value is immutable.
//
// It is stored as JSON, and a member drops the fields that its version does not know. A new field therefore requires
// a new feature level, unless apply ignores it and its loss only returns to the behavior of the older version.
type Replication struct {
	// Version is incremented by every change.
	Version uint64       `json:"version"`
	Phase   ReplicaPhase `json:"phase,omitempty"`
	// Source is set exactly while the keyspace is a replica.
	Source *ReplicaSource `json:"source,omitempty"`
	// Session identifies the only replication session that may change the keyspace's data. 0 matches none.
	Session uint64 `json:"session,omitempty"`
	// ID is chosen at random when the keyspace becomes a replica. Promotion attempt n fences the source with
	// the token ID+n, and Attempts is the latest n.
	ID       uint64 `json:"id,omitempty"`
	Attempts uint64 `json:"attempts,omitempty"`
	// ParentID is only written, because 0.3.0 recognizes a standby's keyspaces by the ID of the default keyspace.
	ParentID uint64 `json:"parentID,omitempty"`
	// SettingsHash identifies the source's settings that a standby last copied to this keyspace. The default
	// keyspace has no settings, and stores its Incarnation here, because members of 0.3.0 must not drop that.
	SettingsHash uint64 `json:"settingsHash,omitempty"`
	// SourceDigest is changed by a standby to wake this keyspace's session. It is 0 if the source has no digests.
	SourceDigest uint64 `json:"sourceDigest,omitempty"`
	// Cancelable is set in PhaseStarting if the keyspace was not a replica before.
	Cancelable bool `json:"cancelable,omitempty"`

	StartedAtUnixMillis int64 `json:"startedAt,omitempty"`
	// SyncedAtUnixMillis is a time before which the source acknowledged no write that the replica lacks, or 0.
	SyncedAtUnixMillis int64 `json:"syncedAt,omitempty"`
	// SourceRevision is the source's revision when it was last polled.
	SourceRevision int64 `json:"sourceRevision,omitempty"`
	// Error is the reason why replication is failing, or empty.
	Error string `json:"error,omitempty"`
	// Divergence is the evidence that the source has lost data which the replica has, or empty. While it is set, the
	// replica does not use its source.
	Divergence string `json:"divergence,omitempty"`
	// SourceIncarnation and SourceKeyspaceID are what the source reported when it last had all of the replica's data.
	SourceIncarnation uint64 `json:"sourceIncarnation,omitempty"`
	SourceKeyspaceID  uint32 `json:"sourceKeyspaceID,omitempty"`
	// KeyspacesSyncedAtUnixMillis is set in the default keyspace of a standby. It stands in for SyncedAtUnixMillis of
	// the other keyspaces, so that idle ones need no writes. LaggingKeyspaces has the earlier time of each exception.
	KeyspacesSyncedAtUnixMillis int64            `json:"keyspacesSyncedAt,omitempty"`
	LaggingKeyspaces            map[string]int64 `json:"laggingKeyspaces,omitempty"`

	PromotionRequested bool `json:"promotionRequested,omitempty"`
	// PromotionError is the reason why the last requested promotion was refused, or empty.
	PromotionError string `json:"promotionError,omitempty"`
	// Promotion is set from the promotion until the keyspace follows a source again.
	Promotion *Promotion `json:"promotion,omitempty"`

	// Fences holds the tokens with which replicas have fenced this keyspace, or the MetaStore keyspace that it follows.
	Fences []uint64 `json:"fences,omitempty"`
}

// ReplicaSource is the store that a replica follows, with the credentials for it.
type ReplicaSource struct {
	Endpoints []string `json:"endpoints,omitempty"`
	// Keyspace selects a keyspace of a MetaStore cluster. If it is empty, the endpoints select it.
	Keyspace string `json:"keyspace,omitempty"`
	// AllKeyspaces is set if the default keyspace also creates a replica of each other keyspace of the source.
	// Those replicas store only Keyspace and ClusterID, and take the rest from the default keyspace.
	AllKeyspaces bool   `json:"allKeyspaces,omitempty"`
	ClusterID    uint64 `json:"clusterID"`
	CA           []byte `json:"ca,omitempty"`
	Cert         []byte `json:"cert,omitempty"`
	Key          []byte `json:"key,omitempty"`
	Username     string `json:"username,omitempty"`
	Password     string `json:"password,omitempty"`
	// Tag is chosen by the administrator, to recognize this configuration without reading its secrets.
	Tag string `json:"tag,omitempty"`
}

// Promotion records how a replica became a primary.
type Promotion struct {
	// Revision is the last revision that the replica received from its source.
	Revision int64 `json:"revision"`
	Forced   bool  `json:"forced,omitempty"`
	// Detached is set with Forced if the source was deliberately left writable.
	Detached bool `json:"detached,omitempty"`
	// SourceFenced is set if the source is known to reject writes.
	SourceFenced bool `json:"sourceFenced,omitempty"`
}

// IsReplica reports whether the keyspace has a source.
func (r *Replication) IsReplica() bool { return r.Phase != PhasePrimary }

// Incarnation returns the random number that a default keyspace chooses when a replica first connects to the cluster,
// or 0. Backups omit it, so it tells the cluster from one that was restored or recreated with the same cluster ID.
func (r *Replication) Incarnation() uint64 { return r.SettingsHash }

// SetIncarnation sets the Incarnation of a default keyspace.
func (r *Replication) SetIncarnation(n uint64) { r.SettingsHash = n }

// IsStandby reports whether this is the default keyspace of a cluster that follows all keyspaces of its source.
func (r *Replication) IsStandby() bool { return r.Source != nil && r.Source.AllKeyspaces }

// InheritsSource reports whether a standby has made the keyspace a replica, and provides its endpoints and credentials.
func (r *Replication) InheritsSource() bool { return r.Source != nil && len(r.Source.Endpoints) == 0 }

// IsFenced reports whether a replica has fenced the keyspace.
func (r *Replication) IsFenced() bool { return len(r.Fences) > 0 }

// IsWritable reports whether the keyspace applies the writes of its clients and expires its leases.
func (r *Replication) IsWritable() bool { return !r.IsReplica() && !r.IsFenced() }

// neverReplicated is the Replication of a keyspace that has no replication row.
var neverReplicated = &Replication{}

// Replication returns the keyspace's replication state, which the caller must not modify.
func (k *Keyspace) Replication() *Replication {
	if r := k.metadata.Load().replication; r != nil {
		return r
	}
	return neverReplicated
}

// CheckWritable returns the reason why the keyspace is not writable, or nil.
func (r *Replication) CheckWritable() error {
	switch {
	case r.IsReplica():
		return ErrReplica
	case r.IsFenced():
		return ErrFenced
	}
	return nil
}

// NewSetReplicationCommand returns the command that replaces a keyspace's Replication, if its Version is still
// next.Version and, unless rev is 0, the keyspace is still at that revision. The body is rev (8 bytes, big endian)
// and next as JSON.
func NewSetReplicationCommand(next *Replication, rev int64) Command {
	return Command{Kind: KindReplicationSet, Body: next.appendJSON(binary.BigEndian.AppendUint64(nil, uint64(rev)))}
}

// ReplicationChunk returns the import chunk that gives a new keyspace its Replication, before any client can use it.
func (k *Keyspace) ReplicationChunk(r *Replication) ImportChunk {
	row := mvcc.Row{Key: rowKey(k.keyPrefix, replicationRowName), Value: r.appendJSON([]byte{rowFormatVersion})}
	return ImportChunk{MetadataRows: []mvcc.Row{row}}
}

func (r *Replication) appendJSON(b []byte) []byte {
	encoded, _ := json.Marshal(r) // the type has no value that JSON cannot represent
	return append(b, encoded...)
}

func (d *decoder) readReplication() *Replication {
	r := &Replication{}
	if err := json.Unmarshal(d.readN(len(d.remaining)), r); err != nil {
		d.setError("replication state: %v", err)
	} else if r.IsReplica() != (r.Source != nil) {
		d.setError("replication phase %q does not match the presence of a source", r.Phase)
	}
	return r
}

func (a *applier) applySetReplication(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	rev := int64(d.readUint64())
	next := d.readReplication()
	current := a.replication
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	revisionChanged := rev != 0 && rev != a.currentRev
	if next.Version != current.Version || revisionChanged {
		return nil, ErrStaleReplication
	}
	if (next.Phase == PhaseLoading) != (current.Phase == PhaseLoading) {
		return nil, fmt.Errorf("%w: only the commands of a load enter and leave phase %s", ErrMalformedCommand, PhaseLoading)
	}
	if next.Promotion != nil && current.Promotion == nil {
		if next.Promotion.Revision = a.currentRev; next.Promotion.Forced {
			if err := a.kvWriter.BumpRevision(ForcedPromotionRevisionBump); err != nil {
				return nil, err
			}
			a.announceNewHistory()
		}
	}
	a.setReplication(*next)
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

func (a *applier) setReplication(next Replication) {
	next.Version++
	a.replication = &next
	a.engineBatch.Put(engine.MetaSpace, rowKey(a.keyPrefix, replicationRowName), next.appendJSON([]byte{rowFormatVersion}))
}

// announceNewHistory tells the watch hub that the revision has changed without events.
func (a *applier) announceNewHistory() {
	a.currentRev = a.kvWriter.Rev()
	a.compactRev = a.kvWriter.CompactRev()
	a.events = append(a.events, RevisionEvents{Rev: a.currentRev, NewHistory: a.keyspace.KV()})
}
