package state

import (
	"errors"

	"metastore.io/metastore/server/store/engine"
)

// Errors of commands and of membership changes, for callers that branch. mvcc has the errors
// about revisions, and lease the errors about leases.
var (
	// ErrKeyNotFound: a put that keeps the value or the lease of a key found
	// no such key.
	ErrKeyNotFound = errors.New("etcdserver: key not found")
	// ErrNoSpace: the NOSPACE alarm is on and the command would add data.
	ErrNoSpace = errors.New("etcdserver: mvcc: database space exceeded")
	// ErrCorrupt: the CORRUPT alarm is on; nothing is applied any more.
	ErrCorrupt = errors.New("etcdserver: corrupt cluster")
	// ErrMalformed: the body of a command does not decode. It is a result, the
	// same on every member, since all members run the same decoder.
	ErrMalformed = errors.New("state: malformed command")

	// ErrIDExists: a member with this ID is there already.
	ErrIDExists = errors.New("membership: ID exists")
	// ErrIDRemoved: a member with this ID was removed for ever.
	ErrIDRemoved = errors.New("membership: ID removed")
	// ErrMemberNotFound: there is no member with this ID.
	ErrMemberNotFound = errors.New("membership: ID not found")
	// ErrPeerURLExists: another member has one of the peer URLs.
	ErrPeerURLExists = errors.New("membership: peerURL exists")
	// ErrNotLearner: only a learner can be promoted.
	ErrNotLearner = errors.New("membership: can only promote a learner member")
	// ErrTooManyLearners: the cluster has MaxLearners already.
	ErrTooManyLearners = errors.New("membership: too many learner members in cluster")
	// ErrLastVoter: the removal would leave no voter, or only voters that are leaving.
	ErrLastVoter = errors.New("membership: cannot remove the last voter")

	// ErrNoRoom is wrapped by the error of a Defragment that would fill the volume.
	ErrNoRoom = engine.ErrNoRoom

	// ErrKeyspaceNotFound: there is no keyspace with this name or ID.
	ErrKeyspaceNotFound = errors.New("keyspace not found")
	// ErrKeyspaceExists: there is a keyspace with this name, or it is open and cannot be
	// filled.
	ErrKeyspaceExists = errors.New("keyspace exists already")
	// ErrFormerName: the name belonged to a deleted keyspace. So a new one has to be filled before it
	// is opened, see Keyspace.After.
	ErrFormerName = errors.New("state: the name belonged to a deleted keyspace")
	// ErrKeyspaceName is wrapped by the error of CheckKeyspaceName.
	ErrKeyspaceName = errors.New("this name of a keyspace is not valid")
	// ErrTooManyKeyspaces: all IDs were given.
	ErrTooManyKeyspaces = errors.New("no more keyspaces can be created")
	// ErrKeyspaceMoving: the keyspace is moving to another group, or being imported.
	ErrKeyspaceMoving = errors.New("the keyspace is moving")
	// ErrNoCopySpace aborts a move, an import or a restore. It is never the result of a command.
	ErrNoCopySpace = errors.New("not enough space for a copy of the keyspace; raise the members' quota, delete data, or purge deleted keyspaces")
	// ErrNotLeaving: the member has to be removed from the other groups first, see
	// LeaveMember.
	ErrNotLeaving = errors.New("the member is still in other groups")
	// ErrOldPlacement: the proposer of a placement knows an old state of the first group only.
	ErrOldPlacement = errors.New("the first group may have taken the keyspace away again")
	// ErrGroupExists: there is a group with this ID, or the one before it is missing.
	ErrGroupExists = errors.New("this is not the ID of the next group")
	// ErrGroupNotFound: there is no group with this ID.
	ErrGroupNotFound = errors.New("group not found")
	// ErrTooManyGroups: the cluster has MaxGroups.
	ErrTooManyGroups = errors.New("no more groups can be added")
	// ErrNotDefault: the command is for the default keyspace only.
	ErrNotDefault = errors.New("only the default keyspace allows this")

	// ErrReplay is returned by Apply for an entry whose index was applied
	// before, or that skips indexes. Nothing is changed.
	ErrReplay = errors.New("state: entry is not the next to apply")
	// ErrUnknownCommand is returned by Apply for a command of a newer version:
	// a member that does not know what the others do has to stop.
	ErrUnknownCommand = errors.New("state: the log holds a command that this version does not know")
	// ErrNotEmpty is returned by Bootstrap on an engine that holds a state.
	ErrNotEmpty = errors.New("state: engine is not empty")
	// ErrFormat is wrapped by decoding errors.
	ErrFormat = errors.New("state: invalid encoding")
)
