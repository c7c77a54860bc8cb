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

// Kind identifies a command and the encoding of its body. The values are stored in the Raft log and must not
// change.
type Kind uint8

// Unless noted otherwise, the body of a command is the marshaled etcd request of the same name.
const (
	KindPut         Kind = 1
	KindDeleteRange Kind = 2
	KindTxn         Kind = 3
	KindCompact     Kind = 4
	// KindLeaseGrant carries a LeaseGrantRequest with an ID chosen by the proposer.
	KindLeaseGrant  Kind = 5
	KindLeaseRevoke Kind = 6
	KindAlarm       Kind = 7
	// KindMemberPublish carries an etcdserverpb.Member: ID, Name, ClientURLs.
	KindMemberPublish Kind = 8
	// KindMemberUpdate carries an etcdserverpb.Member: ID, PeerURLs.
	KindMemberUpdate Kind = 9
	// KindClusterVersion carries the version as text, for example "3.7.0".
	KindClusterVersion Kind = 10
	// KindLeaseExpire carries a Raft term and a list of lease IDs; see LeaseExpire.
	KindLeaseExpire Kind = 11

	KindAuthEnable  Kind = 12
	KindAuthDisable Kind = 13
	// KindAuthenticate carries an InternalAuthenticateRequest: a user whose password the proposer has
	// verified, and the secret part of the new token.
	KindAuthenticate Kind = 14
	// KindUserAdd and KindUserChangePassword carry the password hash. The password itself never enters the
	// Raft log.
	KindUserAdd              Kind = 15
	KindUserDelete           Kind = 16
	KindUserChangePassword   Kind = 17
	KindUserGrantRole        Kind = 18
	KindUserRevokeRole       Kind = 19
	KindRoleAdd              Kind = 20
	KindRoleDelete           Kind = 21
	KindRoleGrantPermission  Kind = 22
	KindRoleRevokePermission Kind = 23

	// KindDowngrade carries a DowngradeInfo that enables or cancels a downgrade.
	KindDowngrade Kind = 24
	// KindLevel raises the cluster's feature level; see RaiseLevel.
	KindLevel Kind = 25
	// KindRoleReplacePermission carries an AuthRoleGrantPermissionRequest and replaces all of the role's
	// permissions for the same range. It requires ReplacingGrantLevel.
	KindRoleReplacePermission Kind = 26

	// Keyspace commands require KeyspacesLevel. The constructor next to each kind documents its body.
	KindKeyspaceCreate Kind = 27 // CreateKeyspace
	KindKeyspaceSet    Kind = 28 // SetKeyspace
	KindKeyspaceDelete Kind = 29 // DeleteKeyspace
	KindImportRows     Kind = 30 // ImportRows
	KindImportFinish   Kind = 31 // FinishImport

	// Commands for multiple Raft groups require GroupsLevel.
	KindGroupAdd        Kind = 32 // AddGroup
	KindMemberLeave     Kind = 33 // LeaveMember
	KindKeyspacePlace   Kind = 34 // PlaceKeyspace
	KindPlacementRemove Kind = 35 // RemovePlacement
	KindKeyspaceMove    Kind = 36 // MoveKeyspace
	KindKeyspaceSwitch  Kind = 37 // SwitchKeyspace
	KindKeyspaceFreeze  Kind = 38 // FreezeKeyspace
	KindImportAbort     Kind = 39 // AbortImport

	// KindKeyspaceChange requires SettingsLevel.
	KindKeyspaceChange Kind = 40 // ChangeKeyspace

	// The next two kinds require HostingLevel.
	KindKeyspaceRestore     Kind = 41 // RestoreKeyspace
	KindKeyspaceDeleteAtRev Kind = 42 // DeleteKeyspaceAtRev

	// The next four kinds require SoftDeleteLevel.
	KindKeyspaceSoftDelete  Kind = 43 // SoftDeleteKeyspace
	KindKeyspaceUndelete    Kind = 44 // UndeleteKeyspace
	KindPlacementSoftDelete Kind = 45 // SoftDeletePlacement
	KindKeyspacePurge       Kind = 46 // PurgeKeyspace

	lastKind = KindKeyspacePurge
)

// Command is one request to the state machine.
type Command struct {
	// Keyspace is the keyspace that the command applies to. Any keyspace other than the default one requires
	// KeyspacesLevel.
	Keyspace KeyspaceID
	Kind     Kind
	// Caller is the user who issued the request. Permissions are checked when the command is applied.
	Caller auth.Identity
	Body   []byte
	// RewrittenBytes is the size of the stored values that the command writes again, as a put with
	// ignore_value does. It is not encoded, so only the proposing member knows it.
	RewrittenBytes int
}

// SizeBytes estimates how many bytes the command writes.
func (c *Command) SizeBytes() int { return len(c.Body) + c.RewrittenBytes }

// Result is the outcome of one command.
type Result struct {
	// Response is the etcd response, with only Revision set in its header. It is nil if Err is set.
	Response proto.Message
	// Deferred is set if Response still lacks key-value pairs. Call its CompleteResponse method to add them.
	Deferred *DeferredReads
	// Err wraps a sentinel error of state, mvcc, lease or auth. If it is set, the command changed nothing.
	Err error
}

// Entry is a committed Raft entry. It carries either commands or a membership change. An entry with neither
// is the empty entry of a new leader.
type Entry struct {
	Index, Term uint64
	Commands    []Command
	Change      *MemberChange
	// NoWaiter is set if no client of this member waits for the results. Commands then skip the reads that
	// only their responses need.
	NoWaiter bool
}

// EntryResult is the outcome of one entry. CommandResults[i] belongs to Commands[i].
type EntryResult struct {
	Results []Result
	Change  ChangeResult
}

// ChangeResult is the outcome of a membership change. If the change was invalid at apply time, Applied is
// false and Err gives the reason.
type ChangeResult struct {
	Applied bool
	Err     error
}

// RevisionEvents holds the watch events of one revision, in order.
type RevisionEvents struct {
	Rev    int64
	Events []*mvccpb.Event
	// NoPrevValues is set if the previous values were not read, because no watcher needs them or because
	// there are too many.
	NoPrevValues bool
	// LargeDeletes lists the revision's large deletes, whose events are not in Events. mvcc.Store.History
	// returns those events once the tombstones are written.
	LargeDeletes []mvcc.LargeDelete
}

// ApplyResult is the result of one Apply call.
type Outcome struct {
	// EntryResults[i] belongs to the i-th entry passed to Apply.
	Entries []EntryResult
	// Events holds the events of the default keyspace, in revision order.
	Events []RevisionEvents
	// Rev is the latest revision of the default keyspace.
	Rev int64
	// EventsByKeyspace holds the events of the other keyspaces. DeletedKeyspaces lists the keyspaces that
	// were deleted or soft-deleted.
	Keyspaces []KeyspaceEvents
	Deleted   []*Keyspace
}

// KeyspaceEvents holds the events of one keyspace, in revision order.
type KeyspaceEvents struct {
	Keyspace *Keyspace
	Events   []RevisionEvents
}

// Origin identifies one process lifetime of one member. Together with a sequence number, it identifies a
// proposal across members and restarts.
type Origin struct {
	Member      uint64
	Incarnation uint64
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
	commandsVersion  = 1
	keyspacesVersion = 2
)

// EncodeCommands encodes the payload of one Raft entry.
func EncodeCommands(origin Origin, firstSeq uint64, cmds []Command) []byte {
	size := 1 + 8 + 8 + 2*binary.MaxVarintLen64
	version := byte(commandsVersion)
	for _, c := range cmds {
		size += 1 + 2*binary.MaxVarintLen32 + len(c.Caller.User) + binary.MaxVarintLen64 + len(c.Body)
		if c.Keyspace != DefaultKeyspace {
			version = keyspacesVersion
		}
	}
	if version == keyspacesVersion {
		size += len(cmds) * binary.MaxVarintLen32
	}
	b := make([]byte, 0, size)
	b = append(b, version)
	b = binary.BigEndian.AppendUint64(b, origin.Member)
	b = binary.BigEndian.AppendUint64(b, origin.Incarnation)
	b = binary.AppendUvarint(b, firstSeq)
	b = binary.AppendUvarint(b, uint64(len(cmds)))
	for _, c := range cmds {
		if version == keyspacesVersion {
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
// Errors wrap ErrFormat.
func DecodeCommands(data []byte) (origin Origin, firstSeq uint64, cmds []Command, err error) {
	d := decoder{b: data}
	withKeyspaces, hasNonDefault := d.commandsVersion(), false
	origin = Origin{Member: d.uint64(), Incarnation: d.uint64()}
	firstSeq = d.uvarint()
	n := d.count(4) // a command is at least four bytes long
	if d.err == nil {
		cmds = make([]Command, n)
	}
	for i := range cmds {
		if withKeyspaces {
			cmds[i].Keyspace = d.keyspaceID(d.uvarint())
			hasNonDefault = hasNonDefault || cmds[i].Keyspace != DefaultKeyspace
		}
		cmds[i].Kind = Kind(d.byte())
		cmds[i].Caller = auth.Identity{User: string(d.bytes()), Revision: d.uvarint()}
		cmds[i].Body = d.bytes()
	}
	if withKeyspaces && !hasNonDefault {
		d.fail("format version %d is not allowed if all commands are for the default keyspace", keyspacesVersion)
	}
	if err := d.end(); err != nil {
		return Origin{}, 0, nil, fmt.Errorf("decode commands: %w", err)
	}
	return origin, firstSeq, cmds, nil
}

// commandsVersion reads the format version and reports whether each command carries a keyspace ID.
func (d *decoder) commandsVersion() (withKeyspaces bool) {
	if len(d.b) > 0 && d.b[0] == keyspacesVersion {
		d.take(1)
		return true
	}
	d.version(commandsVersion)
	return false
}

// appendID appends a keyspace or group ID as 4 big-endian bytes.
func appendID[ID KeyspaceID | GroupID](b []byte, id ID) []byte {
	return binary.BigEndian.AppendUint32(b, uint32(id))
}

// keyspaceID converts a decoded number to a KeyspaceID, and fails the decoder if it is out of range.
func (d *decoder) keyspaceID(id uint64) KeyspaceID {
	if id > math.MaxUint32 {
		d.fail("keyspace ID %d is out of range", id)
	}
	return KeyspaceID(id)
}

// PeekOrigin decodes only the proposer of an entry. ok is false if data does not start with a header written
// by EncodeCommands.
func PeekOrigin(data []byte) (origin Origin, firstSeq uint64, ok bool) {
	d := decoder{b: data}
	d.commandsVersion()
	origin = Origin{Member: d.uint64(), Incarnation: d.uint64()}
	firstSeq = d.uvarint()
	return origin, firstSeq, d.err == nil
}

// LeaseExpire returns the command that revokes leases which the leader of the given term saw expire. The
// command has no effect in an entry of another term, because that term's leader may have renewed the leases.
//
// The body is the term (8 bytes), a uvarint count, and that many lease IDs (8 bytes each), all big endian.
func LeaseExpire(term uint64, ids []lease.ID) Command {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 8+binary.MaxVarintLen32+8*len(ids)), term)
	b = binary.AppendUvarint(b, uint64(len(ids)))
	for _, id := range ids {
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	return Command{Kind: KindLeaseExpire, Body: b}
}

// decodeLeaseExpire is the inverse of LeaseExpire.
func decodeLeaseExpire(data []byte) (term uint64, ids []lease.ID, err error) {
	d := decoder{b: data}
	term = d.uint64()
	n := d.count(8)
	for i := 0; i < n && d.err == nil; i++ {
		ids = append(ids, lease.ID(d.uint64()))
	}
	if err := d.end(); err != nil {
		return 0, nil, fmt.Errorf("decode expired leases: %w", err)
	}
	return term, ids, nil
}
