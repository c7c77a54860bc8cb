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

// Kind says what a command does and how its body is encoded. The numbers are
// part of the log's format.
type Kind uint8

// The body of each kind is the marshalled etcd request of that name, unless the kind's comment
// says something else.
const (
	KindPut         Kind = 1
	KindDeleteRange Kind = 2
	KindTxn         Kind = 3
	KindCompact     Kind = 4
	// KindLeaseGrant carries a LeaseGrantRequest whose ID the proposer chose.
	KindLeaseGrant  Kind = 5
	KindLeaseRevoke Kind = 6
	KindAlarm       Kind = 7
	// KindMemberPublish carries an etcdserverpb.Member: ID, Name, ClientURLs.
	KindMemberPublish Kind = 8
	// KindMemberUpdate carries an etcdserverpb.Member: ID, PeerURLs.
	KindMemberUpdate Kind = 9
	// KindClusterVersion carries the version as text, for example "3.7.0".
	KindClusterVersion Kind = 10
	// KindLeaseExpire carries a term and many lease IDs, see LeaseExpire.
	KindLeaseExpire Kind = 11

	KindAuthEnable  Kind = 12
	KindAuthDisable Kind = 13
	// KindAuthenticate carries an InternalAuthenticateRequest: a user whose
	// password was checked, and the secret part of the token to come.
	KindAuthenticate Kind = 14
	// KindUserAdd and KindUserChangePassword carry the password's hash; the
	// password itself never gets into a command.
	KindUserAdd              Kind = 15
	KindUserDelete           Kind = 16
	KindUserChangePassword   Kind = 17
	KindUserGrantRole        Kind = 18
	KindUserRevokeRole       Kind = 19
	KindRoleAdd              Kind = 20
	KindRoleDelete           Kind = 21
	KindRoleGrantPermission  Kind = 22
	KindRoleRevokePermission Kind = 23

	// KindDowngrade carries a DowngradeInfo: the version to which the cluster may be downgraded
	// from now on, or that it may not.
	KindDowngrade Kind = 24
	// KindLevel brings the cluster to a newer level, see RaiseLevel.
	KindLevel Kind = 25
	// KindRoleReplacePermission carries an AuthRoleGrantPermissionRequest, and replaces
	// whatever the role had for the same range. It needs ReplacingGrantLevel.
	KindRoleReplacePermission Kind = 26

	// The kinds for keyspaces need KeyspacesLevel. Their functions say what they carry.
	KindKeyspaceCreate Kind = 27 // CreateKeyspace
	KindKeyspaceSet    Kind = 28 // SetKeyspace
	KindKeyspaceDelete Kind = 29 // DeleteKeyspace
	KindKeyspaceFill   Kind = 30 // FillKeyspace
	KindKeyspaceOpen   Kind = 31 // OpenKeyspace

	// The kinds for several groups need GroupsLevel. Their functions say what they carry.
	KindGroupAdd         Kind = 32 // AddGroup
	KindMemberLeave      Kind = 33 // LeaveMember
	KindKeyspacePlace    Kind = 34 // PlaceKeyspace
	KindKeyspaceDisplace Kind = 35 // DisplaceKeyspace
	KindKeyspaceMove     Kind = 36 // MoveKeyspace
	KindKeyspaceSwitch   Kind = 37 // SwitchKeyspace
	KindKeyspaceFreeze   Kind = 38 // FreezeKeyspace
	KindKeyspaceAbandon  Kind = 39 // AbandonKeyspace

	// KindKeyspaceChange needs SettingsLevel.
	KindKeyspaceChange Kind = 40 // ChangeKeyspace

	// The next two need HostingLevel.
	KindKeyspaceRestore Kind = 41 // RestoreKeyspace
	KindKeyspaceDiscard Kind = 42 // DiscardKeyspace

	// The next four need RetiringLevel.
	KindKeyspaceRetire Kind = 43 // RetireKeyspace
	KindKeyspaceRevive Kind = 44 // ReviveKeyspace
	KindKeyspaceShelve Kind = 45 // ShelveKeyspace
	KindKeyspacePurge  Kind = 46 // PurgeKeyspace

	lastKind = KindKeyspacePurge
)

// Command is one request to the state machine.
type Command struct {
	// Keyspace is the keyspace that the command is for. Any but the default one needs
	// KeyspacesLevel.
	Keyspace KeyspaceID
	Kind     Kind
	// By is the user who asks. Permissions are checked when the command is applied.
	By   auth.Identity
	Body []byte
	// KeptBytes is the length of stored values that the command writes again. Only the member
	// that proposes it knows that.
	KeptBytes int
}

// SizeBytes is about how much the command writes.
func (c *Command) SizeBytes() int { return len(c.Body) + c.KeptBytes }

// Result is the outcome of one command.
type Result struct {
	// Response is the etcd response of the request with Header.Revision set
	// and the other header fields empty. It is nil when Err is not.
	Response proto.Message
	// Unread is set if Response lacks pairs. Its Read adds them.
	Unread *Unread
	// Err is a sentinel of state, mvcc, lease or auth. The command has changed nothing.
	Err error
}

// Entry is one committed raft entry. It carries commands or a membership
// change, not both; with neither it is the empty entry of a new leader.
type Entry struct {
	Index, Term uint64
	Commands    []Command
	Change      *MemberChange
	// Unanswered says that nobody waits here for the results. They then lack what commands read
	// only for their answers.
	Unanswered bool
}

// EntryResult is what one entry did: Results[i] belongs to Commands[i].
type EntryResult struct {
	Results []Result
	Change  ChangeResult
}

// ChangeResult tells what became of a membership change. Applied is false when
// the change was invalid when its turn came; Err then says why.
type ChangeResult struct {
	Applied bool
	Err     error
}

// RevisionEvents are the events of one revision, in order.
type RevisionEvents struct {
	Rev    int64
	Events []*mvccpb.Event
	// NoPrevValues says that the previous values were not read, because nobody wanted them or
	// because they were too many.
	NoPrevValues bool
	// Deletions are large deletes. Their events are missing; mvcc.Store.History has them soon.
	Deletions []mvcc.Deletion
}

// Outcome is what one call of Apply did.
type Outcome struct {
	// Entries[i] belongs to the i-th entry passed.
	Entries []EntryResult
	// Events of all revisions made, ascending.
	Events []RevisionEvents
	// Rev is the newest revision.
	Rev int64
	// Keyspaces has the events of the other keyspaces. Deleted has the keyspaces that were
	// deleted.
	Keyspaces []KeyspaceEvents
	Deleted   []*Keyspace
}

// KeyspaceEvents are the events of one keyspace, ascending.
type KeyspaceEvents struct {
	Keyspace *Keyspace
	Events   []RevisionEvents
}

// Origin identifies one run of one member. Together with a sequence number it
// identifies a proposal across members and restarts.
type Origin struct {
	Member      uint64
	Incarnation uint64
}

// commandsVersion is the format of one entry's commands:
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
// Version 2 has the keyspace before each command, as a uvarint. It is used if any command is
// for another keyspace than the default one.
//
// User and auth revision say who asks; nobody is an empty user at revision 0.
// The i-th command has the sequence number firstSeq+i. Uvarints are minimal and
// nothing follows the last command, so that equal batches have equal bytes.
const (
	commandsVersion  = 1
	keyspacesVersion = 2
)

// EncodeCommands encodes what one raft entry carries.
func EncodeCommands(origin Origin, firstSeq uint64, cmds []Command) []byte {
	size := 1 + 8 + 8 + 2*binary.MaxVarintLen64
	version := byte(commandsVersion)
	for _, c := range cmds {
		size += 1 + 2*binary.MaxVarintLen32 + len(c.By.User) + binary.MaxVarintLen64 + len(c.Body)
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
		b = appendString(b, c.By.User)
		b = binary.AppendUvarint(b, c.By.Revision)
		b = appendBytes(b, c.Body)
	}
	return b
}

// DecodeCommands is the inverse of EncodeCommands. The bodies alias data.
// Errors wrap ErrFormat.
func DecodeCommands(data []byte) (origin Origin, firstSeq uint64, cmds []Command, err error) {
	d := decoder{b: data}
	withKeyspaces, others := d.commandsVersion(), false
	origin = Origin{Member: d.uint64(), Incarnation: d.uint64()}
	firstSeq = d.uvarint()
	n := d.count(4) // a command takes four bytes at least
	if d.err == nil {
		cmds = make([]Command, n)
	}
	for i := range cmds {
		if withKeyspaces {
			cmds[i].Keyspace = d.keyspaceOf(d.uvarint())
			others = others || cmds[i].Keyspace != DefaultKeyspace
		}
		cmds[i].Kind = Kind(d.byte())
		cmds[i].By = auth.Identity{User: string(d.bytes()), Revision: d.uvarint()}
		cmds[i].Body = d.bytes()
	}
	if withKeyspaces && !others {
		d.fail("all commands are for the default keyspace, which version %d is not for", keyspacesVersion)
	}
	if err := d.end(); err != nil {
		return Origin{}, 0, nil, fmt.Errorf("decode commands: %w", err)
	}
	return origin, firstSeq, cmds, nil
}

// commandsVersion reads the version, and tells whether commands name their keyspace.
func (d *decoder) commandsVersion() (withKeyspaces bool) {
	if len(d.b) > 0 && d.b[0] == keyspacesVersion {
		d.take(1)
		return true
	}
	d.version(commandsVersion)
	return false
}

// appendID appends an ID of a keyspace or a group as commands and rows have it: 4 bytes, big endian.
func appendID[ID KeyspaceID | GroupID](b []byte, id ID) []byte {
	return binary.BigEndian.AppendUint32(b, uint32(id))
}

// keyspaceOf returns a decoded number as an ID, and fails if it is too large.
func (d *decoder) keyspaceOf(id uint64) KeyspaceID {
	if id > math.MaxUint32 {
		d.fail("keyspace %d", id)
	}
	return KeyspaceID(id)
}

// PeekOrigin reads only who has proposed an entry. ok is false if the bytes do not come from
// EncodeCommands.
func PeekOrigin(data []byte) (origin Origin, firstSeq uint64, ok bool) {
	d := decoder{b: data}
	d.commandsVersion()
	origin = Origin{Member: d.uint64(), Incarnation: d.uint64()}
	firstSeq = d.uvarint()
	return origin, firstSeq, d.err == nil
}

// LeaseExpire is the command that revokes leases which have expired at the leader of a term. In an
// entry of another term it changes nothing: there, the clock of that term's leader counts, and
// that leader may have kept a lease alive. Its body is the term (8 bytes, big endian), a uvarint
// count, and that many IDs of 8 bytes, big endian.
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
