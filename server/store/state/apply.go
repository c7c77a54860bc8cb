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
	// maxBatchBytes is the size beyond which a batch accepts no further entry. A command can write far more
	// than its own length.
	maxBatchBytes = 64 << 20
	// maxBatchOps is the number of changed rows beyond which a batch accepts no further entry. The memory
	// engine blocks readers while it applies a batch.
	maxBatchOps = 20_000
	// maxPrevBytes limits how much a batch reads for the previous values of its watch events.
	maxPrevBytes = 16 << 20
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
func (m *Machine) Apply(entries []Entry) (Outcome, error) {
	if m.failed != nil {
		return Outcome{}, m.failed
	}
	if err := m.checkEntries(entries); err != nil {
		return Outcome{}, err
	}
	out, err := m.apply(entries[:batchLength(entries)])
	if err != nil {
		m.failed = fmt.Errorf("apply after index %d: %w", m.published.Load().index, err)
		return Outcome{}, m.failed
	}
	m.compacting.set(!m.kv.BackgroundWorkDone() || len(m.workQueue) > 0)
	return out, nil
}

// checkEntries rejects out-of-order entries and unknown commands before anything is staged.
func (m *Machine) checkEntries(entries []Entry) error {
	next := m.published.Load().index + 1
	for i, e := range entries {
		if e.Index != next+uint64(i) {
			return fmt.Errorf("got entry %d, expected %d: %w", e.Index, next+uint64(i), ErrReplay)
		}
		for _, c := range e.Commands {
			if c.Kind < KindPut || c.Kind > lastKind {
				return fmt.Errorf("entry %d: kind %d: %w", e.Index, c.Kind, ErrUnknownCommand)
			}
		}
	}
	return nil
}

// batchLength returns how many of the entries may share one batch.
//
// An entry must start a new batch if it finishes an import, because it reads from the engine what earlier
// entries wrote; if it changes keyspace settings, because those take effect before the batch is written; or
// if it may undelete a keyspace (see applier.markKeyspaceUndeleted).
//
// An entry that changes users or roles must end its batch. Readers see new keys before new auth state, and a
// user who has lost a role must not read keys that were written later.
func batchLength(entries []Entry) int {
	for i := range entries {
		begins, ends := false, false
		for j := range entries[i].Commands {
			kind := entries[i].Commands[j].Kind
			begins = begins || kind.beginsBatch()
			ends = ends || kind.changesAuth()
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

func (k Kind) beginsBatch() bool {
	switch k {
	case KindImportFinish, KindKeyspaceSet, KindKeyspaceChange, KindKeyspaceUndelete, KindKeyspacePlace:
		return true
	}
	return false
}

// batchState is shared by all appliers of one batch.
type batchState struct {
	m     *Machine
	batch *engine.Batch
	// cluster is the latest membership state, which may not be published yet.
	cluster *cluster
	// entryIndex and entryTerm identify the entry being applied.
	index, term uint64
	// keyspaceAppliers holds an applier for each non-default keyspace that the batch has commands for.
	keyspaceAppliers []*applier
	// createdKeyspaces and deletedKeyspaces are catalog changes that are not published yet.
	created, deleted []*Keyspace
	// softDeletedKeyspaces lists the keyspaces to hide from readers, and purgedKeyspaces the soft-deleted
	// keyspaces that were deleted permanently.
	softDeleted, purged []*Keyspace
	// imported lists the keyspaces into which the current entry has imported rows.
	imported []KeyspaceID
	reads    responseReads
	// prevBytes counts the bytes read for the previous values of watch events.
	prevBytes int
}

// applier applies the commands of one batch to one keyspace.
type applier struct {
	*batchState
	k *Keyspace
	// prefix caches Keyspace.keyPrefix.
	prefix engine.Prefix
	leases *lease.Registry
	w      *mvcc.Writer
	// compacted is the latest compact revision, which may not be published yet.
	compacted int64
	// authState and alarms include the changes of this batch, which may not be published yet.
	auth   *auth.State
	alarms alarms
	tokens *auth.Tokens
	// caller is the user who issued the current command.
	caller auth.Identity

	// events holds the watch events of all revisions that the batch has created. currentRev is the latest
	// revision.
	events []RevisionEvents
	rev    int64
	// skipPrevValues omits previous values from the events.
	skipPrevValues bool

	// reusedWriteTxn and reusedPutRequest are reused for each command, so nothing may retain them.
	write   writeTxn
	request pb.PutRequest
	// putResponses holds preallocated responses for the next puts.
	putResponses []putResponseSlot
}

// apply applies as many of the entries as fit into one engine batch.
func (m *Machine) apply(entries []Entry) (Outcome, error) {
	p := m.published.Load()
	if len(entries) == 0 {
		return Outcome{Rev: m.kv.Rev()}, nil
	}
	a := m.begin(p, entries)
	next := &published{}
	out := Outcome{Entries: make([]EntryResult, len(entries))}
	for i, e := range entries {
		r, err := a.applyEntry(e)
		if err != nil {
			return Outcome{}, fmt.Errorf("entry %d: %w", e.Index, err)
		}
		out.Entries[i] = r
		next.index, next.term = e.Index, e.Term
		if a.batch.SizeBytes() > maxBatchBytes || a.batch.Len() > maxBatchOps || a.reads.budgetBytes <= 0 {
			out.Entries = out.Entries[:i+1]
			break
		}
	}
	for _, o := range a.keyspaceAppliers {
		if err := o.finish(next); err != nil {
			return Outcome{}, err
		}
	}
	if err := a.finish(next); err != nil {
		return Outcome{}, err
	}
	if err := m.engine.Apply(m.batch); err != nil {
		return Outcome{}, fmt.Errorf("write batch: %w", err)
	}

	for _, o := range a.keyspaceAppliers {
		o.publish()
		o.k.setRowBytes(o.k.kv.RowBytes())
		if len(o.events) > 0 {
			out.Keyspaces = append(out.Keyspaces, KeyspaceEvents{Keyspace: o.k, Events: o.events})
		}
	}
	a.publish()
	m.publishCatalog(&m.batchState)
	next.cluster = a.cluster
	m.published.Store(next)
	out.Events, out.Rev, out.Deleted = a.events, a.rev, slices.Concat(a.deleted, a.softDeleted)
	a.keyspaceAppliers, a.created, a.deleted, a.softDeleted, a.purged = nil, nil, nil, nil, nil // do not retain these until the next batch
	return out, nil
}

// finish reads the previous values for the batch's events, and stages the applied index with the resulting
// revision.
func (a *applier) finish(at *published) error {
	left := max(maxPrevBytes-a.prevBytes, 0)
	read, err := a.w.Finish(left)
	if err != nil {
		return fmt.Errorf("read previous values: %w", err)
	}
	if a.prevBytes += read; read > left {
		dropPrevValues(a.events)
	}
	putApplied(a.batch, a.prefix, at.index, at.term, a.rev)
	return nil
}

// dropPrevValues removes the previous values from events. Watchers that need them read them from the MVCC
// history.
func dropPrevValues(revs []RevisionEvents) {
	for i := range revs {
		revs[i].NoPrevValues = true
		for _, ev := range revs[i].Events {
			ev.PrevKv = nil
		}
	}
}

// publish makes the batch's changes to the keyspace visible to readers.
func (a *applier) publish() {
	a.w.Publish()
	if was := a.k.meta.Load(); was.auth != a.auth || !slices.Equal(was.alarms, a.alarms) {
		a.k.setMeta(&keyspaceMeta{auth: a.auth, alarms: a.alarms})
	}
	if a.k.id != DefaultKeyspace && !a.k.kv.BackgroundWorkDone() {
		a.m.queueBackgroundWork(a.k)
	}
}

// begin starts a batch and returns the applier of the default keyspace.
func (m *Machine) begin(p *published, entries []Entry) *applier {
	if m.batch.SizeBytes() > maxRetainedBatchBytes {
		m.batch = engine.NewBatch()
	}
	m.batch.Reset()
	commands := 0
	for i := range entries {
		commands += len(entries[i].Commands)
	}
	m.batchState = batchState{m: m, batch: m.batch, cluster: p.cluster, reads: responseReads{budgetBytes: m.opts.ReadBudgetBytes}}
	m.applier.reset(&m.batchState, m.Keyspace, m.skipPrevValues)
	m.applier.events = make([]RevisionEvents, 0, commands)
	return &m.applier
}

// reset prepares the applier for a new batch. It keeps the preallocated put responses.
func (a *applier) reset(s *batchState, k *Keyspace, skipPrevValues func(KeyspaceID) bool) {
	current := k.meta.Load()
	*a = applier{
		batchState: s, k: k, prefix: k.prefix, leases: k.leases, w: k.kv.Writer(s.batch),
		auth: current.auth, alarms: current.alarms, tokens: k.tokens, compacted: k.kv.CompactRev(), rev: k.kv.Rev(),
		putResponses: a.putResponses,
	}
	if k.Level() >= LargeDeletesLevel {
		a.w.LimitDeletes(s.m.opts.MaxDeletedKeys)
	}
	if skipPrevValues != nil && skipPrevValues(k.id) {
		a.skipPrevValues = true
		a.w.SkipPrevValues()
	}
}

// forKeyspace returns the applier for a keyspace, or nil if the keyspace cannot accept commands.
func (a *applier) forKeyspace(id KeyspaceID) *applier {
	if id == DefaultKeyspace {
		return a
	}
	k := a.m.byID[id]
	if k == nil || k.kv == nil { // still importing, or placed in another Raft group
		return nil
	}
	if i := k.applierIndex; i < len(a.keyspaceAppliers) && a.keyspaceAppliers[i].k == k {
		return a.keyspaceAppliers[i]
	}
	o := &applier{}
	o.reset(a.batchState, k, a.m.skipPrevValues)
	k.applierIndex = len(a.keyspaceAppliers)
	a.keyspaceAppliers = append(a.keyspaceAppliers, o)
	return o
}

func (a *applier) applyEntry(e Entry) (EntryResult, error) {
	var r EntryResult
	a.index, a.term, a.imported, a.reads.noWaiter = e.Index, e.Term, a.imported[:0], e.NoWaiter
	if e.Change != nil {
		r.Change = a.applyMemberChange(*e.Change)
	}
	if len(e.Commands) > 0 {
		r.Results = make([]Result, len(e.Commands))
	}
	for i, c := range e.Commands {
		if i%mvcc.MaxPrefetchKeys == 0 {
			a.prefetch(e.Commands[i:])
		}
		resp, err := a.forKeyspace(c.Keyspace).command(c)
		if err != nil && !isCommandError(err) {
			return EntryResult{}, fmt.Errorf("command %d: %w", i, err)
		}
		if err != nil {
			r.Results[i].Err = err
		} else {
			r.Results[i] = Result{Response: resp, Deferred: a.reads.deferred}
		}
		a.reads.deferred = nil
	}
	return r, nil
}

// isCommandError reports whether err is the deterministic result of a command, which is the same on every
// member, as opposed to an engine failure (invariant 9 in ARCHITECTURE.md).
func isCommandError(err error) bool {
	for _, known := range []error{
		ErrKeyNotFound, ErrNoSpace, ErrCorrupt, ErrMalformed,
		ErrIDRemoved, ErrMemberNotFound, ErrPeerURLExists, ErrMembersChanged,
		ErrKeyspaceNotFound, ErrKeyspaceExists, ErrFormerName, ErrKeyspaceName, ErrTooManyKeyspaces, ErrNotDefault,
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

// command applies one command. If isCommandError holds for the error, nothing was changed.
func (a *applier) command(c Command) (proto.Message, error) {
	if a == nil {
		return nil, ErrKeyspaceNotFound
	}
	a.caller = c.Caller
	if a.k.id != DefaultKeyspace && a.k.Info().FrozenFor != 0 {
		return nil, ErrKeyspaceMoving
	}
	switch c.Kind {
	case KindPut:
		return a.put(c.Body)
	case KindDeleteRange:
		return a.deleteRange(c.Body)
	case KindTxn:
		return a.txn(c.Body)
	case KindCompact:
		return a.compact(c.Body)
	case KindLeaseGrant:
		return a.leaseGrant(c.Body)
	case KindLeaseRevoke:
		return a.leaseRevoke(c.Body)
	case KindLeaseExpire:
		return a.leaseExpire(c.Body)
	case KindAlarm:
		return a.alarm(c.Body)
	case KindMemberPublish, KindMemberUpdate, KindClusterVersion, KindDowngrade, KindLevel,
		KindKeyspaceCreate, KindKeyspaceSet, KindKeyspaceChange, KindKeyspaceDelete, KindKeyspaceDeleteAtRev, KindImportRows, KindImportFinish,
		KindKeyspaceSoftDelete, KindKeyspaceUndelete:
		if a.k.id != DefaultKeyspace {
			return nil, ErrNotDefault
		}
		return a.clusterCommand(c)
	case KindGroupAdd, KindMemberLeave, KindKeyspacePlace, KindPlacementRemove,
		KindKeyspaceMove, KindKeyspaceRestore, KindKeyspaceSwitch, KindKeyspaceFreeze, KindImportAbort,
		KindPlacementSoftDelete, KindKeyspacePurge:
		if a.k.id != DefaultKeyspace {
			return nil, ErrNotDefault
		}
		return a.groupCommand(c)
	}
	return a.authCommand(c)
}

// clusterCommand applies commands that affect the whole cluster.
func (a *applier) clusterCommand(c Command) (proto.Message, error) {
	switch c.Kind {
	case KindMemberPublish:
		return a.memberPublish(c.Body)
	case KindMemberUpdate:
		return a.memberUpdate(c.Body)
	case KindClusterVersion:
		return a.clusterVersion(c.Body)
	case KindDowngrade:
		return a.downgrade(c.Body)
	case KindLevel:
		return a.raiseLevel(c.Body)
	}
	return a.keyspaceCommand(c)
}

// groupCommand applies commands that coordinate Raft groups.
func (a *applier) groupCommand(c Command) (proto.Message, error) {
	switch c.Kind {
	case KindGroupAdd:
		return a.addGroup(c.Body)
	case KindMemberLeave:
		return a.memberLeave(c.Body)
	case KindKeyspacePlace:
		return a.placeKeyspace(c.Body)
	case KindPlacementRemove:
		return a.removePlacement(c.Body)
	case KindKeyspaceMove:
		return a.moveKeyspace(c.Body)
	case KindKeyspaceRestore:
		return a.restoreKeyspace(c.Body)
	case KindKeyspaceSwitch:
		return a.switchKeyspace(c.Body)
	case KindKeyspaceFreeze:
		return a.freezeKeyspace(c.Body)
	case KindPlacementSoftDelete:
		return a.softDeletePlacement(c.Body)
	case KindKeyspacePurge:
		return a.purgeKeyspace(c.Body)
	}
	return a.abortImport(c.Body)
}

// decode unmarshals a command body. Protobuf ignores unknown fields, so an older member would apply a newer
// request differently. New behavior therefore needs a new command kind or format.
func decode(body []byte, into proto.Message) error {
	if err := proto.Unmarshal(body, into); err != nil {
		return malformed(into, err)
	}
	return nil
}

// malformed wraps a protobuf decoding error in ErrMalformed.
func malformed(request proto.Message, err error) error {
	return fmt.Errorf("%w: %T: %w", ErrMalformed, request, err)
}

// applyMemberChange validates and applies a membership change, which may have become invalid since it was
// proposed.
func (a *applier) applyMemberChange(c MemberChange) ChangeResult {
	if err := a.cluster.check(c); err != nil {
		return ChangeResult{Err: err}
	}
	id := c.Member.ID
	if _, leaving := slices.BinarySearch(a.cluster.leaving, id); c.Kind == Remove && len(a.cluster.groups) > 0 && !leaving {
		return ChangeResult{Err: ErrNotLeaving} // a Raft group was added after the proposal
	}
	switch c.Kind {
	case AddVoter, AddLearner:
		member := c.Member.Clone()
		member.Learner = c.Kind == AddLearner
		a.setMember(member)
	case Promote:
		i, _ := a.cluster.find(id)
		member := a.cluster.members[i].Clone()
		member.Learner = false
		a.setMember(member)
	case Remove:
		putRemoved(a.batch, a.prefix, id)
		a.cluster = a.cluster.withoutMember(id)
		if len(a.cluster.members) == 1 && len(a.cluster.leaving) > 0 { // the last member cannot leave
			a.batch.Delete(engine.Meta, rowKey(a.prefix, rowLeaving, a.cluster.leaving[0]))
			alone := *a.cluster
			alone.leaving = nil
			a.cluster = &alone
		}
	}
	return ChangeResult{Applied: true}
}

func (a *applier) setMember(member Member) {
	putMember(a.batch, a.prefix, member)
	a.cluster = a.cluster.withMember(member)
}
