package state

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

const (
	// maxRetainedBatchBytes limits the size of the engine batch that is kept for reuse.
	maxRetainedBatchBytes = 8 << 20
	// maxBatchBytes is the size of an engine batch beyond which Apply adds no further Raft entry to it.
	// Limiting the size of the entries would not be enough, because a small command can write a lot.
	maxBatchBytes = 64 << 20
	// maxBatchOps is the number of changed rows beyond which Apply adds no further Raft entry to an engine
	// batch. The limit is needed because the memory engine blocks readers while it applies a batch.
	maxBatchOps = 20_000
	// maxPrevValueBytes limits how many bytes Apply reads per batch to fill in the PrevKv of watch events.
	maxPrevValueBytes = 16 << 20
)

// Apply applies committed entries, which must directly follow the applied index. Their effects and the new
// applied index are written in one engine batch (invariant 1 in ARCHITECTURE.md). Readers see the effects
// once the batch is written, keys first.
//
// If the entries do not fit into one batch, Apply applies only the first len(ApplyResult.EntryResults) of
// them, and the caller must call it again with the rest.
//
// ErrEntryOutOfOrder and ErrUnknownCommand leave the state unchanged. Any other error is an engine failure:
// the member must stop, and all further calls fail.
func (m *Machine) Apply(entries []Entry) (ApplyResult, error) {
	if m.fatalErr != nil {
		return ApplyResult{}, m.fatalErr
	}
	if err := m.checkEntries(entries); err != nil {
		return ApplyResult{}, err
	}
	out, err := m.applyBatch(entries[:countBatchableEntries(entries)])
	if err != nil {
		m.fatalErr = fmt.Errorf("apply after index %d: %w", m.published.Load().appliedIndex, err)
		return ApplyResult{}, m.fatalErr
	}
	m.compactionDoneSignal.setPending(!m.KV().BackgroundWorkDone() || len(m.backgroundWorkQueue) > 0)
	return out, nil
}

// checkEntries rejects out-of-order entries and unknown commands before any of the entries is applied.
func (m *Machine) checkEntries(entries []Entry) error {
	next := m.published.Load().appliedIndex + 1
	for i, e := range entries {
		if e.Index != next+uint64(i) {
			return fmt.Errorf("got entry %d, expected %d: %w", e.Index, next+uint64(i), ErrEntryOutOfOrder)
		}
		for _, c := range e.Commands {
			if !c.Kind.isKnown() {
				return fmt.Errorf("entry %d: command kind %d: %w", e.Index, c.Kind, ErrUnknownCommand)
			}
		}
	}
	return nil
}

// countBatchableEntries returns how many of the leading Raft entries may be applied in one engine batch.
//
// An entry must start a new batch in three cases:
//
//   - It finishes an import, or starts or finishes a replica's load, which reads from the engine what earlier
//     entries wrote.
//   - It changes keyspace settings, which take effect before the batch is written.
//   - It may undelete a keyspace; see applier.markKeyspaceUndeleted.
//
// An entry that changes users or roles must end its batch. Otherwise a user who has lost a role could read
// keys that later entries wrote, because a batch's keys become visible before its auth changes. So must an entry
// that discards a replica's rows, which the next one expects to be gone.
func countBatchableEntries(entries []Entry) int {
	for i := range entries {
		begins := false
		ends := false
		for j := range entries[i].Commands {
			kind := entries[i].Commands[j].Kind
			begins = begins || kind.hasAny(startsBatch)
			ends = ends || kind.hasAny(endsBatch|changesAuth)
		}
		if begins && i > 0 {
			return i
		}
		if ends {
			return i + 1
		}
	}
	return len(entries)
}

// batchState is the state of one batch of Raft entries, shared by the appliers of all keyspaces that the
// batch changes.
type batchState struct {
	machine     *Machine
	engineBatch *engine.Batch
	// cluster is the membership including this batch's changes, which readers do not see yet.
	cluster *cluster
	// entryIndex and entryTerm identify the entry being applied.
	entryIndex, entryTerm uint64
	// keyspaceAppliers holds an applier for each non-default keyspace that the batch has commands for.
	keyspaceAppliers []*applier
	// createdKeyspaces and deletedKeyspaces list the keyspaces that this batch has created and deleted.
	// Readers do not see these changes yet.
	createdKeyspaces, deletedKeyspaces []*Keyspace
	// softDeletedKeyspaces lists the keyspaces that this batch has soft-deleted. purgedKeyspaces lists the
	// soft-deleted keyspaces that it has deleted permanently.
	softDeletedKeyspaces, purgedKeyspaces []*Keyspace
	// importedKeyspaceIDs lists the keyspaces into which the current entry has imported rows.
	importedKeyspaceIDs []KeyspaceID
	responseReadTracker responseReadTracker
	// prevValueBytes counts the bytes read for the previous values of watch events.
	prevValueBytes int
}

// applier applies the commands in one batch of Raft entries to one keyspace.
type applier struct {
	*batchState
	keyspace *Keyspace
	// keyPrefix caches Keyspace.keyPrefix.
	keyPrefix engine.KeyPrefix
	leases    *lease.Registry
	kvWriter  *mvcc.Writer
	// compactRev is the compact revision including this batch's compactions, which readers do not see yet.
	compactRev int64
	// authState, alarms and replication include the changes of this batch, which readers do not see yet.
	replication *Replication
	authState   *auth.State
	alarms      alarmList
	tokens      *auth.SimpleTokenStore
	// callerIdentity is the user who issued the current command.
	callerIdentity auth.Identity

	// events holds the watch events of all revisions that the batch has created.
	events []RevisionEvents
	// currentRev is the keyspace's latest revision, including those that the batch has created.
	currentRev int64

	// reusedWriteTxn and reusedPutRequest are reused for each command, so nothing may retain them.
	reusedWriteTxn   writeTxn
	reusedPutRequest pb.PutRequest
	// preallocatedPutResponses holds preallocated responses for the next puts.
	preallocatedPutResponses []putResponseWithHeader
}

// applyBatch applies as many of the entries as fit into one engine batch.
func (m *Machine) applyBatch(entries []Entry) (ApplyResult, error) {
	p := m.published.Load()
	if len(entries) == 0 {
		return ApplyResult{DefaultKeyspaceRev: m.KV().Rev()}, nil
	}
	a := m.beginBatch(p, entries)
	next := &publishedGroupState{}
	out := ApplyResult{EntryResults: make([]EntryResult, len(entries))}
	for i, e := range entries {
		r, err := a.applyEntry(e)
		if err != nil {
			return ApplyResult{}, fmt.Errorf("entry %d: %w", e.Index, err)
		}
		out.EntryResults[i] = r
		next.appliedIndex = e.Index
		next.appliedTerm = e.Term
		if a.engineBatch.SizeBytes() > maxBatchBytes || a.engineBatch.Len() > maxBatchOps ||
			a.responseReadTracker.remainingBudgetBytes <= 0 {
			out.EntryResults = out.EntryResults[:i+1]
			break
		}
	}
	for _, o := range a.keyspaceAppliers {
		if err := o.finishBatch(next); err != nil {
			return ApplyResult{}, err
		}
	}
	if err := a.finishBatch(next); err != nil {
		return ApplyResult{}, err
	}
	if err := m.engine.Apply(m.reusedEngineBatch); err != nil {
		return ApplyResult{}, fmt.Errorf("write batch: %w", err)
	}

	for _, o := range a.keyspaceAppliers {
		o.publishBatch()
		o.keyspace.setRowBytes(o.keyspace.KV().RowBytes())
		if len(o.events) > 0 {
			out.EventsByKeyspace = append(out.EventsByKeyspace, KeyspaceEvents{Keyspace: o.keyspace, Events: o.events})
		}
	}
	a.publishBatch()
	m.publishCatalog(&m.batchState)
	next.cluster = a.cluster
	m.published.Store(next)
	out.DefaultKeyspaceEvents = a.events
	out.DefaultKeyspaceRev = a.currentRev
	out.DeletedKeyspaces = slices.Concat(a.deletedKeyspaces, a.softDeletedKeyspaces)
	// Clear the slices, so that the keyspaces in them can be garbage collected before the next batch.
	a.keyspaceAppliers = nil
	a.createdKeyspaces = nil
	a.deletedKeyspaces = nil
	a.softDeletedKeyspaces = nil
	a.purgedKeyspaces = nil
	return out, nil
}

// finishBatch reads the previous values for the batch's watch events. It then adds the new applied index and
// the keyspace's latest revision to the engine batch.
func (a *applier) finishBatch(at *publishedGroupState) error {
	left := max(maxPrevValueBytes-a.prevValueBytes, 0)
	read, err := a.kvWriter.LoadPrevValues(left)
	if err != nil {
		return fmt.Errorf("read previous values: %w", err)
	}
	if a.prevValueBytes += read; read > left {
		dropPrevValues(a.events)
	}
	putAppliedIndex(a.engineBatch, a.keyPrefix, at.appliedIndex, at.appliedTerm, a.currentRev)
	return nil
}

// dropPrevValues removes the previous values from events. Watchers that need them read them from the MVCC
// history.
func dropPrevValues(revs []RevisionEvents) {
	for i := range revs {
		revs[i].PrevValuesOmitted = true
		for _, ev := range revs[i].Events {
			ev.PrevKv = nil
		}
	}
}

// publishBatch makes the batch's changes to the keyspace visible to readers.
func (a *applier) publishBatch() {
	a.kvWriter.Publish()
	if was := a.keyspace.metadata.Load(); was.auth != a.authState || !slices.Equal(was.alarms, a.alarms) ||
		was.replication != a.replication {
		a.keyspace.setMetadata(&keyspaceMetadata{auth: a.authState, alarms: a.alarms, replication: a.replication})
		if was.replication.IsWritable() != a.replication.IsWritable() {
			a.machine.catalog.changeCount.Add(1) // the leader must stop or resume expiring the keyspace's leases
		}
	}
	if a.keyspace.id != DefaultKeyspace && !a.keyspace.KV().BackgroundWorkDone() {
		a.machine.queueBackgroundWork(a.keyspace)
	}
}

// beginBatch starts a new engine batch for the Raft entries and returns the applier of the default keyspace.
func (m *Machine) beginBatch(p *publishedGroupState, entries []Entry) *applier {
	if m.reusedEngineBatch.SizeBytes() > maxRetainedBatchBytes {
		m.reusedEngineBatch = engine.NewBatch()
	}
	m.reusedEngineBatch.Reset()
	commands := 0
	for i := range entries {
		commands += len(entries[i].Commands)
	}
	m.batchState = batchState{
		machine: m, engineBatch: m.reusedEngineBatch, cluster: p.cluster,
		responseReadTracker: responseReadTracker{remainingBudgetBytes: m.opts.ReadBudgetBytes},
	}
	m.applier.resetForBatch(&m.batchState, m.Keyspace, m.prevKVFilters)
	m.applier.events = make([]RevisionEvents, 0, commands)
	return &m.applier
}

// resetForBatch prepares the applier for a new batch. It keeps the preallocated put responses.
func (a *applier) resetForBatch(s *batchState, k *Keyspace, prevKVFilters func(KeyspaceID) PrevKVFilter) {
	current := k.metadata.Load()
	*a = applier{
		batchState: s, keyspace: k, keyPrefix: k.keyPrefix, leases: k.leases, kvWriter: k.KV().BeginBatch(s.engineBatch),
		authState: current.auth, alarms: current.alarms, replication: current.replication, tokens: k.tokens,
		compactRev: k.KV().CompactRev(), currentRev: k.KV().Rev(),
		preallocatedPutResponses: a.preallocatedPutResponses,
	}
	if k.FeatureLevel() >= FeatureLevelLargeDeletes {
		a.kvWriter.SetMaxTombstones(s.machine.opts.MaxTombstonesPerBatch)
	}
	if prevKVFilters != nil {
		a.kvWriter.SetPrevKVFilter(prevKVFilters(k.id))
	}
}

// applierForKeyspace returns the applier for a keyspace, or nil if the keyspace does not exist, is still being
// imported or is stored in another Raft group.
func (a *applier) applierForKeyspace(id KeyspaceID) *applier {
	if id == DefaultKeyspace {
		return a
	}
	k := a.machine.keyspacesByID[id]
	if k == nil || k.KV() == nil { // the keyspace is unknown, still importing, or stored in another Raft group
		return nil
	}
	return a.applierFor(k)
}

// applierFor returns the applier for a non-default keyspace that has a key store.
func (a *applier) applierFor(k *Keyspace) *applier {
	if i := k.applierIndex; i < len(a.keyspaceAppliers) && a.keyspaceAppliers[i].keyspace == k {
		return a.keyspaceAppliers[i]
	}
	o := &applier{}
	o.resetForBatch(a.batchState, k, a.machine.prevKVFilters)
	k.applierIndex = len(a.keyspaceAppliers)
	a.keyspaceAppliers = append(a.keyspaceAppliers, o)
	return o
}

func (a *applier) applyEntry(e Entry) (EntryResult, error) {
	var r EntryResult
	a.entryIndex = e.Index
	a.entryTerm = e.Term
	a.importedKeyspaceIDs = a.importedKeyspaceIDs[:0]
	a.responseReadTracker.noClientWaiting = e.NoClientWaiting
	if e.MemberChange != nil {
		r.MemberChangeResult = a.applyMemberChange(*e.MemberChange)
	}
	if e.bumpsRevisions && r.MemberChangeResult.Applied {
		if err := a.bumpAllRevisions(); err != nil {
			return EntryResult{}, err
		}
	}
	if len(e.Commands) > 0 {
		r.CommandResults = make([]CommandResult, len(e.Commands))
	}
	for i, c := range e.Commands {
		if i%mvcc.MaxPrefetchKeys == 0 {
			a.prefetchIndexEntries(e.Commands[i:])
		}
		resp, err := a.applierForKeyspace(c.Keyspace).applyCommand(c)
		if err != nil && !isCommandError(err) {
			return EntryResult{}, fmt.Errorf("command %d: %w", i, err)
		}
		if err != nil {
			r.CommandResults[i].Err = err
		} else {
			r.CommandResults[i] = CommandResult{Response: resp, DeferredReads: a.responseReadTracker.deferredReads}
		}
		a.responseReadTracker.deferredReads = nil
	}
	return r, nil
}

// isCommandError reports whether err is the deterministic result of a command, which is the same on every
// member, as opposed to an engine failure (invariant 9 in ARCHITECTURE.md).
func isCommandError(err error) bool {
	for _, known := range []error{
		ErrKeyNotFound, ErrNoSpace, ErrCorrupt, ErrMalformedCommand,
		ErrMemberIDRemoved, ErrMemberNotFound, ErrPeerURLExists, ErrMembersChanged,
		ErrKeyspaceNotFound, ErrKeyspaceExists, ErrNameUsedByDeletedKeyspace, ErrInvalidKeyspaceName,
		ErrTooManyKeyspaces, ErrNotDefaultKeyspace,
		ErrReplica, ErrFenced, ErrStaleReplication,
		ErrKeyspaceMoving, ErrStalePlacement, ErrGroupExists, ErrGroupNotFound, ErrTooManyGroups, ErrLastVoter,
		mvcc.ErrCompacted, mvcc.ErrFutureRev,
		lease.ErrNotFound, lease.ErrExists, lease.ErrTTLTooLarge,
	} {
		if errors.Is(err, known) {
			return true
		}
	}
	return auth.IsCommandError(err)
}

// withDecoder adapts a function that decodes a command's body and has no result other than success.
func withDecoder(apply func(*applier, *decoder) error) applyFunc {
	return func(a *applier, body []byte) (proto.Message, error) {
		if err := apply(a, &decoder{remaining: body}); err != nil {
			return nil, err
		}
		return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
	}
}

// decodeCommandBody unmarshals the protobuf request in a command. Protobuf ignores unknown fields, so members
// of different versions would apply a request with a new field differently. New behavior therefore needs a
// new command kind or format instead of a new field.
func decodeCommandBody(body []byte, into proto.Message) error {
	if err := proto.Unmarshal(body, into); err != nil {
		return newMalformedCommandError(into, err)
	}
	return nil
}

// newMalformedCommandError wraps a protobuf decoding error in ErrMalformedCommand.
func newMalformedCommandError(request proto.Message, err error) error {
	return fmt.Errorf("%w: %T: %w", ErrMalformedCommand, request, err)
}

// applyMemberChange validates and applies a membership change, which may have become invalid since it was
// proposed.
func (a *applier) applyMemberChange(c MemberChange) MemberChangeResult {
	if err := a.cluster.checkMemberChange(c); err != nil {
		return MemberChangeResult{Err: err}
	}
	id := c.Member.ID
	if _, leaving := slices.BinarySearch(a.cluster.leavingMemberIDs, id); c.Kind == RemoveMember &&
		len(a.cluster.additionalGroups) > 0 && !leaving {
		// A Raft group was added after this removal was proposed.
		return MemberChangeResult{Err: ErrMemberStillInOtherGroups}
	}
	switch c.Kind {
	case AddVoter, AddLearner:
		member := c.Member.Clone()
		member.Learner = c.Kind == AddLearner
		a.setMember(member)
	case PromoteLearner:
		i, _ := a.cluster.findMemberIndex(id)
		member := a.cluster.members[i].Clone()
		member.Learner = false
		a.setMember(member)
	case RemoveMember:
		putRemovedMember(a.engineBatch, a.keyPrefix, id)
		a.cluster = a.cluster.withoutMember(id)
		if len(a.cluster.members) == 1 && len(a.cluster.leavingMemberIDs) > 0 {
			// The only remaining member cannot leave, so cancel its removal.
			a.engineBatch.Delete(engine.MetaSpace, rowKey(a.keyPrefix, leavingMemberRowPrefix, a.cluster.leavingMemberIDs[0]))
			alone := *a.cluster
			alone.leavingMemberIDs = nil
			a.cluster = &alone
		}
	}
	return MemberChangeResult{Applied: true}
}

func (a *applier) setMember(member Member) {
	putMember(a.engineBatch, a.keyPrefix, member)
	a.cluster = a.cluster.withMember(member)
}
