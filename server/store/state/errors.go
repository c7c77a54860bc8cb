package state

import (
	"errors"

	"metastore.io/metastore/server/store/engine"
)

// These are the errors of commands and membership changes that callers branch on. Revision errors are in
// package mvcc, and lease errors in package lease. Members send some of these errors to each other as text
// and match on it, so those texts must not change.
var (
	// ErrKeyNotFound means that a put with ignore_value or ignore_lease names a key that does not exist.
	ErrKeyNotFound = errors.New("etcdserver: key not found")
	// ErrNoSpace means that the command would add data while the NOSPACE alarm is active.
	ErrNoSpace = errors.New("etcdserver: mvcc: database space exceeded")
	// ErrCorrupt means that the CORRUPT alarm is active, which rejects all writes.
	ErrCorrupt = errors.New("etcdserver: corrupt cluster")
	// ErrMalformedCommand means that the body of a command cannot be decoded. All members run the same decoder, so
	// this is a deterministic command error.
	ErrMalformedCommand = errors.New("state: malformed command")

	// ErrMemberIDExists means that a member with this ID already exists.
	ErrMemberIDExists = errors.New("membership: ID exists")
	// ErrMemberIDRemoved means that the member with this ID was permanently removed.
	ErrMemberIDRemoved = errors.New("membership: ID removed")
	// ErrMemberNotFound means that no member has this ID.
	ErrMemberNotFound = errors.New("membership: ID not found")
	// ErrPeerURLExists means that another member uses one of the peer URLs.
	ErrPeerURLExists = errors.New("membership: peerURL exists")
	// ErrNotLearner means that the member to promote is not a learner.
	ErrNotLearner = errors.New("membership: can only promote a learner member")
	// ErrTooManyLearners means that the cluster already has the maximum number of learners.
	ErrTooManyLearners = errors.New("membership: too many learner members in cluster")
	// ErrLastVoter means that the removal would leave no voter, or only voters that are leaving.
	ErrLastVoter = errors.New("membership: cannot remove the last voter")

	// ErrNoDefragmentSpace is wrapped by Defragment if the volume has too little free space for it.
	ErrNoDefragmentSpace = engine.ErrNoSpace

	// ErrKeyspaceNotFound means that no keyspace has this name or ID.
	ErrKeyspaceNotFound = errors.New("keyspace not found")
	// ErrKeyspaceExists means that the keyspace name is taken, or that an import targets a keyspace whose
	// import has already finished.
	ErrKeyspaceExists = errors.New("keyspace already exists")
	// ErrNameUsedByDeletedKeyspace means that the requested name belonged to a deleted keyspace. Clients may
	// remember the old keyspace's revisions, so the new one must start at a higher revision. To do that,
	// create the keyspace with an import that ends with Keyspace.RevisionBumpChunk.
	ErrNameUsedByDeletedKeyspace = errors.New("state: the name belonged to a deleted keyspace")
	// ErrInvalidKeyspaceName is wrapped by the error of CheckKeyspaceName.
	ErrInvalidKeyspaceName = errors.New("invalid keyspace name")
	// ErrTooManyKeyspaces means that all keyspace IDs have been allocated.
	ErrTooManyKeyspaces = errors.New("cannot create more keyspaces: all keyspace IDs are used up")
	// ErrKeyspaceMoving means that the keyspace is being moved to another Raft group, or imported.
	ErrKeyspaceMoving = errors.New("the keyspace is moving")
	// ErrNoSpaceForKeyspaceCopy means that the members lack the space to move, import or restore a keyspace.
	// Apply never returns it; the code that copies the data does.
	ErrNoSpaceForKeyspaceCopy = errors.New(
		"not enough space for a copy of the keyspace; raise the members' quota, delete data, or purge deleted keyspaces")
	// ErrMemberStillInOtherGroups means that the member must first be removed from the other Raft groups; see
	// NewMemberLeaveCommand.
	ErrMemberStillInOtherGroups = errors.New("the member still belongs to other Raft groups")
	// ErrStalePlacement means that a command to create or soft-delete a keyspace in a Raft group was based on
	// an outdated view of the keyspace catalog; see placement.go.
	ErrStalePlacement = errors.New("stale keyspace placement: the first Raft group may have changed it since")
	// ErrGroupExists means that the group ID is taken, or is not the next one in sequence.
	ErrGroupExists = errors.New("the ID is not the next unused Raft group ID")
	// ErrGroupNotFound means that no Raft group has this ID.
	ErrGroupNotFound = errors.New("group not found")
	// ErrTooManyGroups means that the cluster already has MaxGroups Raft groups.
	ErrTooManyGroups = errors.New("the cluster already has the maximum number of Raft groups")
	// ErrNotDefaultKeyspace means that the command is valid only in the default keyspace.
	ErrNotDefaultKeyspace = errors.New("this operation is allowed only in the default keyspace")

	// ErrEntryOutOfOrder is returned by Apply for an entry that was already applied or that skips an index. The state
	// is unchanged.
	ErrEntryOutOfOrder = errors.New("state: entry does not follow the applied index")
	// ErrUnknownCommand is returned by Apply for a command from a newer version. The member must stop,
	// because skipping the command would make its state diverge.
	ErrUnknownCommand = errors.New("state: the Raft log contains a command that this version does not support")
	// ErrEngineNotEmpty is returned by Bootstrap if the engine already holds state.
	ErrEngineNotEmpty = errors.New("state: engine is not empty")
	// ErrInvalidEncoding is wrapped by decoding errors.
	ErrInvalidEncoding = errors.New("state: invalid encoding")
)
