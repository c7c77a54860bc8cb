package state

import (
	"encoding/binary"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// CommandKind identifies a command and the encoding of its body. The values are stored in the Raft log and must not
// change. Every kind has a row in commandSpecs.
type CommandKind uint8

// Unless noted otherwise, the body of a command is the marshaled etcd request of the same name.
const (
	KindPut         CommandKind = 1
	KindDeleteRange CommandKind = 2
	KindTxn         CommandKind = 3
	KindCompact     CommandKind = 4
	// KindLeaseGrant carries a LeaseGrantRequest with an ID chosen by the proposer.
	KindLeaseGrant  CommandKind = 5
	KindLeaseRevoke CommandKind = 6
	KindAlarm       CommandKind = 7
	// KindMemberPublish announces a member's name and client URLs. The body is an etcdserverpb.Member with
	// ID, Name and ClientURLs set.
	KindMemberPublish CommandKind = 8
	// KindMemberUpdate changes a member's peer URLs. The body is an etcdserverpb.Member with ID and PeerURLs
	// set.
	KindMemberUpdate CommandKind = 9
	// KindClusterVersion carries the version as text, for example "3.7.0".
	KindClusterVersion CommandKind = 10
	// KindLeaseExpire carries a Raft term and a list of lease IDs; see NewLeaseExpireCommand.
	KindLeaseExpire CommandKind = 11

	KindAuthEnable  CommandKind = 12
	KindAuthDisable CommandKind = 13
	// KindAuthenticate carries an InternalAuthenticateRequest: a user whose password the proposer has
	// verified, and the secret part of the new token.
	KindAuthenticate CommandKind = 14
	// KindUserAdd and KindUserChangePassword carry the password hash. The password itself never enters the
	// Raft log.
	KindUserAdd              CommandKind = 15
	KindUserDelete           CommandKind = 16
	KindUserChangePassword   CommandKind = 17
	KindUserGrantRole        CommandKind = 18
	KindUserRevokeRole       CommandKind = 19
	KindRoleAdd              CommandKind = 20
	KindRoleDelete           CommandKind = 21
	KindRoleGrantPermission  CommandKind = 22
	KindRoleRevokePermission CommandKind = 23

	// KindDowngrade carries a DowngradeInfo that enables or cancels a downgrade.
	KindDowngrade CommandKind = 24
	// KindRaiseFeatureLevel raises the cluster's feature level; see NewRaiseFeatureLevelCommand.
	KindRaiseFeatureLevel CommandKind = 25
	// KindRoleReplacePermission carries an AuthRoleGrantPermissionRequest and replaces all of the role's
	// permissions for the same range.
	KindRoleReplacePermission CommandKind = 26

	// The constructor named next to each of the remaining kinds documents the encoding of its body.
	KindKeyspaceCreate      CommandKind = 27 // see NewCreateKeyspaceCommand
	KindKeyspaceSetSettings CommandKind = 28 // see NewSetSettingsCommand
	KindKeyspaceDelete      CommandKind = 29 // see NewDeleteKeyspaceCommand
	KindImportRows          CommandKind = 30 // see NewImportRowsCommand
	KindImportFinish        CommandKind = 31 // see NewFinishImportCommand

	KindGroupAdd        CommandKind = 32 // see NewAddGroupCommand
	KindMemberLeave     CommandKind = 33 // see NewMemberLeaveCommand
	KindKeyspacePlace   CommandKind = 34 // see NewPlaceKeyspaceCommand
	KindPlacementRemove CommandKind = 35 // see NewRemovePlacementCommand
	KindKeyspaceMove    CommandKind = 36 // see NewMoveKeyspaceCommand
	KindKeyspaceSwitch  CommandKind = 37 // see NewSwitchKeyspaceCommand
	KindKeyspaceFreeze  CommandKind = 38 // see NewFreezeKeyspaceCommand
	KindImportAbort     CommandKind = 39 // see NewAbortImportCommand

	KindKeyspaceChangeSettings CommandKind = 40 // see NewChangeSettingsCommand

	KindKeyspaceRestore     CommandKind = 41 // see NewRestoreKeyspaceCommand
	KindKeyspaceDeleteAtRev CommandKind = 42 // see NewDeleteKeyspaceAtRevCommand

	KindKeyspaceSoftDelete  CommandKind = 43 // see NewSoftDeleteKeyspaceCommand
	KindKeyspaceUndelete    CommandKind = 44 // see NewUndeleteKeyspaceCommand
	KindPlacementSoftDelete CommandKind = 45 // see NewSoftDeletePlacementCommand
	KindKeyspacePurge       CommandKind = 46 // see NewPurgeKeyspaceCommand

	KindLeaseCheckpoint CommandKind = 47 // see NewLeaseCheckpointCommand

	KindReplicationSet    CommandKind = 48 // see NewSetReplicationCommand
	KindReplicaChanges    CommandKind = 49 // see NewReplicaChangesCommand
	KindReplicaAuth       CommandKind = 50 // see NewReplicaAuthCommand
	KindReplicaDiscard    CommandKind = 51 // see NewReplicaDiscardCommand
	KindReplicaRows       CommandKind = 52 // see NewReplicaRowsCommand
	KindReplicaFinishLoad CommandKind = 53 // see NewReplicaFinishLoadCommand
)

// Command is one request to the state machine.
type Command struct {
	// Keyspace is the keyspace that the command applies to. Any keyspace other than the default one requires
	// FeatureLevelKeyspaces.
	Keyspace KeyspaceID
	Kind     CommandKind
	// Caller is the user who issued the request. Permissions are checked when the command is applied.
	Caller auth.Identity
	Body   []byte
	// RewrittenValueBytes is the size of existing values that the command writes again without carrying them
	// in Body, as a put with ignore_value does. It is not encoded in the Raft entry, so only the proposing
	// member knows it.
	RewrittenValueBytes int
}

// SizeBytes estimates how many bytes the command writes.
func (c *Command) SizeBytes() int { return len(c.Body) + c.RewrittenValueBytes }

// CommandResult is the outcome of one command.
type CommandResult struct {
	// Response is the etcd response, with only Revision set in its header. It is nil if Err is set.
	Response proto.Message
	// DeferredReads is set if Apply left the key-value pairs out of Response because they were too expensive
	// to read. Call its CompleteResponse method to add them.
	DeferredReads *DeferredReads
	// Err wraps a sentinel error of state, mvcc, lease or auth. If it is set, the command changed nothing.
	Err error
}

// Entry is a committed Raft entry. It carries either commands or a membership change. An entry with neither
// is the empty entry of a new leader.
type Entry struct {
	Index, Term  uint64
	Commands     []Command
	MemberChange *MemberChange
	// NoClientWaiting is set if no client of this member waits for the results. Commands then skip the reads that
	// only their responses need.
	NoClientWaiting bool
	// bumpsRevisions is set only by RemoveOtherMembers, whose entries are in no Raft log.
	bumpsRevisions bool
}

// EntryResult is the outcome of one entry. CommandResults[i] belongs to Commands[i].
type EntryResult struct {
	CommandResults     []CommandResult
	MemberChangeResult MemberChangeResult
}

// MemberChangeResult is the outcome of a membership change. If the change was invalid at apply time, Applied is
// false and Err gives the reason.
type MemberChangeResult struct {
	Applied bool
	Err     error
}

// RevisionEvents holds the watch events of one revision, in order.
type RevisionEvents struct {
	Rev    int64
	Events []*mvccpb.Event
	// PrevValuesOmitted is set if some events lack their PrevKv, because no watcher needs it or because there
	// were too many values to read.
	PrevValuesOmitted bool
	// LargeDeletes lists the revision's deletes whose tombstones are written in the background. Their events
	// are not in Events; mvcc.Store.History returns them once the tombstones are written.
	LargeDeletes []mvcc.LargeDelete
	// NewHistory is set if the keyspace reached Rev without events, because a replica loaded a snapshot or was
	// promoted by force. Watchers must continue from this store's history.
	NewHistory *mvcc.Store
}

// ApplyResult is the result of one Apply call.
type ApplyResult struct {
	// EntryResults[i] belongs to the i-th entry passed to Apply.
	EntryResults []EntryResult
	// DefaultKeyspaceEvents holds the events of the default keyspace, in revision order.
	DefaultKeyspaceEvents []RevisionEvents
	// DefaultKeyspaceRev is the latest revision of the default keyspace.
	DefaultKeyspaceRev int64
	// EventsByKeyspace holds the watch events of the non-default keyspaces.
	EventsByKeyspace []KeyspaceEvents
	// DeletedKeyspaces lists the keyspaces that the entries deleted or soft-deleted.
	DeletedKeyspaces []*Keyspace
}

// KeyspaceEvents holds the events of one keyspace, in revision order.
type KeyspaceEvents struct {
	Keyspace *Keyspace
	Events   []RevisionEvents
}

// ProposerID identifies one process lifetime of one member. Together with a sequence number, it identifies a
// proposal across members and restarts.
type ProposerID struct {
	MemberID           uint64
	ProcessIncarnation uint64
}

// The commands of one Raft entry are encoded as follows:
//
//	+---------+-----------+----------------+----------+-------+----------------
//	| version | member    | incarnation    | firstSeq | count | count commands
//	| 1 byte  | 8 B, BE   | 8 B, BE        | uvarint  | uvar. |
//	+---------+-----------+----------------+----------+-------+----------------
//	one command:
//	+---------+-------------+------+---------------+-------------+------+
//	| kind    | user length | user | auth revision | body length | body |
//	| 1 byte  | uvarint     |      | uvarint       | uvarint     |      |
//	+---------+-------------+------+---------------+-------------+------+
//
// Version 2 puts the keyspace ID, as a uvarint, before each command. It is used only if some command is for a
// non-default keyspace.
//
// The user and auth revision identify the caller; an anonymous caller is an empty user at revision 0. The
// i-th command has the sequence number firstSeq+i. The encoding is canonical: uvarints are minimal and
// nothing follows the last command.
const (
	commandsFormatVersion         = 1
	keyspaceCommandsFormatVersion = 2
)

// EncodeCommands encodes the payload of one Raft entry.
func EncodeCommands(origin ProposerID, firstSeq uint64, cmds []Command) []byte {
	size := 1 + 8 + 8 + 2*binary.MaxVarintLen64
	version := byte(commandsFormatVersion)
	for _, c := range cmds {
		size += 1 + 2*binary.MaxVarintLen32 + len(c.Caller.User) + binary.MaxVarintLen64 + len(c.Body)
		if c.Keyspace != DefaultKeyspace {
			version = keyspaceCommandsFormatVersion
		}
	}
	if version == keyspaceCommandsFormatVersion {
		size += len(cmds) * binary.MaxVarintLen32
	}
	b := make([]byte, 0, size)
	b = append(b, version)
	b = binary.BigEndian.AppendUint64(b, origin.MemberID)
	b = binary.BigEndian.AppendUint64(b, origin.ProcessIncarnation)
	b = binary.AppendUvarint(b, firstSeq)
	b = binary.AppendUvarint(b, uint64(len(cmds)))
	for _, c := range cmds {
		if version == keyspaceCommandsFormatVersion {
			b = binary.AppendUvarint(b, uint64(c.Keyspace))
		}
		b = append(b, byte(c.Kind))
		b = appendString(b, c.Caller.User)
		b = binary.AppendUvarint(b, c.Caller.Revision)
		b = appendBytes(b, c.Body)
	}
	return b
}

// DecodeCommands is the inverse of EncodeCommands. The bodies alias data.
// Errors wrap ErrInvalidEncoding.
func DecodeCommands(data []byte) (origin ProposerID, firstSeq uint64, cmds []Command, err error) {
	d := decoder{remaining: data}
	withKeyspaces := d.readCommandsVersion()
	hasNonDefault := false
	origin = ProposerID{MemberID: d.readUint64(), ProcessIncarnation: d.readUint64()}
	firstSeq = d.readUvarint()
	n := d.readListLen(4) // each encoded command takes at least four bytes
	if d.err == nil {
		cmds = make([]Command, n)
	}
	for i := range cmds {
		if withKeyspaces {
			cmds[i].Keyspace = d.toKeyspaceID(d.readUvarint())
			hasNonDefault = hasNonDefault || cmds[i].Keyspace != DefaultKeyspace
		}
		cmds[i].Kind = CommandKind(d.readByte())
		cmds[i].Caller = auth.Identity{User: string(d.readBytes()), Revision: d.readUvarint()}
		cmds[i].Body = d.readBytes()
	}
	if withKeyspaces && !hasNonDefault {
		d.setError("format version %d is not allowed if all commands are for the default keyspace", keyspaceCommandsFormatVersion)
	}
	if err := d.checkFullyRead(); err != nil {
		return ProposerID{}, 0, nil, fmt.Errorf("decode commands: %w", err)
	}
	return origin, firstSeq, cmds, nil
}

// readCommandsVersion reads the format version and reports whether each command carries a keyspace ID.
func (d *decoder) readCommandsVersion() (withKeyspaces bool) {
	if len(d.remaining) > 0 && d.remaining[0] == keyspaceCommandsFormatVersion {
		d.readN(1)
		return true
	}
	d.expectVersion(commandsFormatVersion)
	return false
}

// appendUint32ID appends a keyspace or group ID as 4 big-endian bytes.
func appendUint32ID[ID KeyspaceID | GroupID](b []byte, id ID) []byte {
	return binary.BigEndian.AppendUint32(b, uint32(id))
}

// toKeyspaceID converts a decoded number to a KeyspaceID, and fails the decoder if it is out of range.
func (d *decoder) toKeyspaceID(id uint64) KeyspaceID {
	if id > math.MaxUint32 {
		d.setError("keyspace ID %d is out of range", id)
	}
	return KeyspaceID(id)
}

// PeekProposerID decodes only the proposer of an entry. ok is false if data does not start with a header written
// by EncodeCommands.
func PeekProposerID(data []byte) (origin ProposerID, firstSeq uint64, ok bool) {
	d := decoder{remaining: data}
	d.readCommandsVersion()
	origin = ProposerID{MemberID: d.readUint64(), ProcessIncarnation: d.readUint64()}
	firstSeq = d.readUvarint()
	return origin, firstSeq, d.err == nil
}

// NewLeaseExpireCommand returns the command that revokes leases which the leader of the given term saw expire. The
// command has no effect in an entry of another term, because that term's leader may have renewed the leases.
//
// The body is the term (8 bytes), a uvarint count, and that many lease IDs (8 bytes each), all big endian.
func NewLeaseExpireCommand(term uint64, ids []lease.ID) Command {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 8+binary.MaxVarintLen32+8*len(ids)), term)
	b = binary.AppendUvarint(b, uint64(len(ids)))
	for _, id := range ids {
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	return Command{Kind: KindLeaseExpire, Body: b}
}

// decodeLeaseExpire is the inverse of NewLeaseExpireCommand.
func decodeLeaseExpire(data []byte) (term uint64, ids []lease.ID, err error) {
	d := decoder{remaining: data}
	term = d.readUint64()
	n := d.readListLen(8)
	for i := 0; i < n && d.err == nil; i++ {
		ids = append(ids, lease.ID(d.readUint64()))
	}
	if err := d.checkFullyRead(); err != nil {
		return 0, nil, fmt.Errorf("decode expired leases: %w", err)
	}
	return term, ids, nil
}
