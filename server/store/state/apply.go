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
	// maxKeptBatchBytes bounds the memory that the reused batch holds on to.
	maxKeptBatchBytes = 8 << 20
	// A batch of more than maxBatchBytes takes no further entry. Commands can write much more than
	// their own length.
	maxBatchBytes = 64 << 20
	// maxBatchOps is the same for the number of changed rows. Readers wait while the memory engine
	// takes a batch.
	maxBatchOps = 20_000
	// maxPrevBytes bounds what a batch reads for the previous values of its events.
	maxPrevBytes = 16 << 20
)

// Apply applies committed entries, in order and without a gap after the last applied index. All
// their effects and the applied index are one engine batch (invariant 1). Readers see them when
// the batch is written, keys first. If the entries are too many for one batch, Apply takes only
// the first of them. len(Outcome.Entries) says how many, and the caller calls it again with the
// rest.
//
// ErrReplay and ErrUnknownCommand change nothing. Any other error is a failure
// of the engine: the member has to stop, and every further call fails.
func (m *Machine) Apply(entries []Entry) (Outcome, error) {
	if m.failed != nil {
		return Outcome{}, m.failed
	}
	if err := m.checkEntries(entries); err != nil {
		return Outcome{}, err
	}
	out, err := m.apply(entries[:runLength(entries)])
	if err != nil {
		m.failed = fmt.Errorf("apply after index %d: %w", m.published.Load().index, err)
		return Outcome{}, m.failed
	}
	m.sweeping.note(!m.kv.Settled() || len(m.unsettled) > 0)
	return out, nil
}

// checkEntries refuses what must not be applied before anything is staged.
func (m *Machine) checkEntries(entries []Entry) error {
	next := m.published.Load().index + 1
	for i, e := range entries {
		if e.Index != next+uint64(i) {
			return fmt.Errorf("entry %d where %d is next: %w", e.Index, next+uint64(i), ErrReplay)
		}
		for _, c := range e.Commands {
			if c.Kind < KindPut || c.Kind > lastKind {
				return fmt.Errorf("entry %d: kind %d: %w", e.Index, c.Kind, ErrUnknownCommand)
			}
		}
	}
	return nil
}

// runLength is how many of the entries go into one batch. An entry that opens a keyspace begins a
// batch, since it reads from the engine what earlier entries have written. So does an entry that
// changes the settings of a keyspace, since they count before the batch is written, and an entry that
// may bring back a deleted keyspace, see bringBack. An entry that
// changes users or roles ends a batch: readers see new keys before new users, and whoever has lost
// a role must not read later keys.
func runLength(entries []Entry) int {
	for i := range entries {
		begins, ends := false, false
		for j := range entries[i].Commands {
			kind := entries[i].Commands[j].Kind
			begins = begins || kind.beginsBatch()
			ends = ends || kind.changesUsers()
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
	case KindKeyspaceOpen, KindKeyspaceSet, KindKeyspaceChange, KindKeyspaceRevive, KindKeyspacePlace:
		return true
	}
	return false
}

// step is what the appliers of one batch have in common.
type step struct {
	m     *Machine
	batch *engine.Batch
	// cluster is the newest one, even if it is not published yet.
	cluster *cluster
	// index and term belong to the entry being applied.
	index, term uint64
	// others are the appliers of the keyspaces beside the default one for which the batch has
	// commands.
	others []*applier
	// created and deleted are keyspaces that readers do not know of yet.
	created, deleted []*Keyspace
	// retired are keyspaces that readers shall not find any more, and purged are retired ones that
	// were deleted for good.
	retired, purged []*Keyspace
	// filled are the keyspaces that the entry being applied has filled.
	filled  []KeyspaceID
	answers answers
	// prevBytes is what was read for the previous values of events.
	prevBytes int
}

// applier applies the commands for one keyspace.
type applier struct {
	*step
	k *Keyspace
	// prefix is Keyspace.prefix.
	prefix engine.Prefix
	leases *lease.Registry
	w      *mvcc.Writer
	// compacted is the newest compact revision, even if it is not published yet.
	compacted int64
	// auth and alarms are the newest, likewise.
	auth   *auth.State
	alarms alarms
	tokens *auth.Tokens
	// by is the user who asked for the command being applied.
	by auth.Identity

	// events has the events of all revisions that the batch has made. rev is the newest revision.
	events []RevisionEvents
	rev    int64
	// skipPrevValues says that events get no previous values.
	skipPrevValues bool

	// now and request are used for one command after the other: nobody keeps them.
	now     change
	request pb.PutRequest
	// putAnswers are unused answers for the next puts.
	putAnswers []putAnswer
}

// apply applies a run of entries, or the first of them, as one batch.
func (m *Machine) apply(entries []Entry) (Outcome, error) {
	p := m.published.Load()
	if len(entries) == 0 {
		return Outcome{Rev: m.kv.Rev()}, nil
	}
	a := m.begin(p, entries)
	next := &published{}
	out := Outcome{Entries: make([]EntryResult, len(entries))}
	for i, e := range entries {
		r, err := a.entry(e)
		if err != nil {
			return Outcome{}, fmt.Errorf("entry %d: %w", e.Index, err)
		}
		out.Entries[i] = r
		next.index, next.term = e.Index, e.Term
		if a.batch.SizeBytes() > maxBatchBytes || a.batch.Len() > maxBatchOps || a.answers.leftBytes <= 0 {
			out.Entries = out.Entries[:i+1]
			break
		}
	}
	for _, o := range a.others {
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

	for _, o := range a.others {
		o.publish()
		o.k.count(o.k.kv.RowBytes())
		if len(o.events) > 0 {
			out.Keyspaces = append(out.Keyspaces, KeyspaceEvents{Keyspace: o.k, Events: o.events})
		}
	}
	a.publish()
	m.publishCatalog(&m.step)
	next.cluster = a.cluster
	m.published.Store(next)
	out.Events, out.Rev, out.Deleted = a.events, a.rev, slices.Concat(a.deleted, a.retired)
	a.others, a.created, a.deleted, a.retired, a.purged = nil, nil, nil, nil, nil // they would stay in memory until the next batch
	return out, nil
}

// finish stages what ends a batch: the applied entry, and the revision after it.
func (a *applier) finish(at *published) error {
	left := max(maxPrevBytes-a.prevBytes, 0)
	read, err := a.w.Finish(left)
	if err != nil {
		return fmt.Errorf("read previous pairs: %w", err)
	}
	if a.prevBytes += read; read > left {
		dropPrevValues(a.events)
	}
	putApplied(a.batch, a.prefix, at.index, at.term, a.rev)
	return nil
}

// dropPrevValues leaves it to the watchers to read previous values from history.
func dropPrevValues(revs []RevisionEvents) {
	for i := range revs {
		revs[i].NoPrevValues = true
		for _, ev := range revs[i].Events {
			ev.PrevKv = nil
		}
	}
}

// publish shows the changes of a keyspace to readers.
func (a *applier) publish() {
	a.w.Publish()
	if was := a.k.own.Load(); was.auth != a.auth || !slices.Equal(was.alarms, a.alarms) {
		a.k.setOwn(&own{auth: a.auth, alarms: a.alarms})
	}
	if a.k.id != DefaultKeyspace && !a.k.kv.Settled() {
		a.m.sweepLater(a.k)
	}
}

// begin makes the applier of the default keyspace ready for the entries.
func (m *Machine) begin(p *published, entries []Entry) *applier {
	if m.batch.SizeBytes() > maxKeptBatchBytes {
		m.batch = engine.NewBatch()
	}
	m.batch.Reset()
	commands := 0
	for i := range entries {
		commands += len(entries[i].Commands)
	}
	m.step = step{m: m, batch: m.batch, cluster: p.cluster, answers: answers{leftBytes: m.o.MaxAnswersBytes}}
	m.applier.reset(&m.step, m.Keyspace, m.skipPrevValues)
	m.applier.events = make([]RevisionEvents, 0, commands)
	return &m.applier
}

// reset makes an applier ready for a batch. It keeps the answers of puts.
func (a *applier) reset(s *step, k *Keyspace, skipPrevValues func(KeyspaceID) bool) {
	now := k.own.Load()
	*a = applier{
		step: s, k: k, prefix: k.prefix, leases: k.leases, w: k.kv.Writer(s.batch),
		auth: now.auth, alarms: now.alarms, tokens: k.tokens, compacted: k.kv.CompactRev(), rev: k.kv.Rev(),
		putAnswers: a.putAnswers,
	}
	if k.Level() >= LargeDeletesLevel {
		a.w.LimitDeletes(s.m.o.MaxDeletedKeys)
	}
	if skipPrevValues != nil && skipPrevValues(k.id) {
		a.skipPrevValues = true
		a.w.SkipPrevValues()
	}
}

// in returns the applier for a keyspace, nil if the keyspace cannot be used.
func (a *applier) in(id KeyspaceID) *applier {
	if id == DefaultKeyspace {
		return a
	}
	k := a.m.byID[id]
	if k == nil || k.kv == nil { // it is being filled, or another group has it
		return nil
	}
	if i := k.applierAt; i < len(a.others) && a.others[i].k == k {
		return a.others[i]
	}
	o := &applier{}
	o.reset(a.step, k, a.m.skipPrevValues)
	k.applierAt = len(a.others)
	a.others = append(a.others, o)
	return o
}

func (a *applier) entry(e Entry) (EntryResult, error) {
	var r EntryResult
	a.index, a.term, a.filled, a.answers.unanswered = e.Index, e.Term, a.filled[:0], e.Unanswered
	if e.Change != nil {
		r.Change = a.change(*e.Change)
	}
	if len(e.Commands) > 0 {
		r.Results = make([]Result, len(e.Commands))
	}
	for i, c := range e.Commands {
		if i%mvcc.WarmKeys == 0 {
			a.warm(e.Commands[i:])
		}
		resp, err := a.in(c.Keyspace).command(c)
		if err != nil && !isResult(err) {
			return EntryResult{}, fmt.Errorf("command %d: %w", i, err)
		}
		if err != nil {
			r.Results[i].Err = err
		} else {
			r.Results[i] = Result{Response: resp, Unread: a.answers.unread}
		}
		a.answers.unread = nil
	}
	return r, nil
}

// isResult tells an error of a command, which is the same on every member
// (invariant 9), from a failure of the engine.
func isResult(err error) bool {
	for _, known := range []error{
		ErrKeyNotFound, ErrNoSpace, ErrCorrupt, ErrMalformed,
		ErrIDRemoved, ErrMemberNotFound, ErrPeerURLExists, ErrMembersChanged,
		ErrKeyspaceNotFound, ErrKeyspaceExists, ErrFormerName, ErrKeyspaceName, ErrTooManyKeyspaces, ErrNotDefault,
		ErrKeyspaceMoving, ErrOldPlacement, ErrGroupExists, ErrGroupNotFound, ErrTooManyGroups, ErrLastVoter,
		mvcc.ErrCompacted, mvcc.ErrFutureRev,
		lease.ErrNotFound, lease.ErrExists, lease.ErrTTLTooLarge,
	} {
		if errors.Is(err, known) {
			return true
		}
	}
	return auth.IsResult(err)
}

// command applies one command. If the error is a result (see isResult), nothing was changed.
func (a *applier) command(c Command) (proto.Message, error) {
	if a == nil {
		return nil, ErrKeyspaceNotFound
	}
	a.by = c.By
	if a.k.id != DefaultKeyspace && a.k.Info().Frozen != 0 {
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
		KindKeyspaceCreate, KindKeyspaceSet, KindKeyspaceChange, KindKeyspaceDelete, KindKeyspaceDiscard, KindKeyspaceFill, KindKeyspaceOpen,
		KindKeyspaceRetire, KindKeyspaceRevive:
		if a.k.id != DefaultKeyspace {
			return nil, ErrNotDefault
		}
		return a.clusterCommand(c)
	case KindGroupAdd, KindMemberLeave, KindKeyspacePlace, KindKeyspaceDisplace,
		KindKeyspaceMove, KindKeyspaceRestore, KindKeyspaceSwitch, KindKeyspaceFreeze, KindKeyspaceAbandon,
		KindKeyspaceShelve, KindKeyspacePurge:
		if a.k.id != DefaultKeyspace {
			return nil, ErrNotDefault
		}
		return a.groupCommand(c)
	}
	return a.authCommand(c)
}

// clusterCommand applies what belongs to the whole cluster.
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

// groupCommand applies what is about several groups.
func (a *applier) groupCommand(c Command) (proto.Message, error) {
	switch c.Kind {
	case KindGroupAdd:
		return a.addGroup(c.Body)
	case KindMemberLeave:
		return a.memberLeave(c.Body)
	case KindKeyspacePlace:
		return a.placeKeyspace(c.Body)
	case KindKeyspaceDisplace:
		return a.displaceKeyspace(c.Body)
	case KindKeyspaceMove:
		return a.moveKeyspace(c.Body)
	case KindKeyspaceRestore:
		return a.restoreKeyspace(c.Body)
	case KindKeyspaceSwitch:
		return a.switchKeyspace(c.Body)
	case KindKeyspaceFreeze:
		return a.freezeKeyspace(c.Body)
	case KindKeyspaceShelve:
		return a.shelveKeyspace(c.Body)
	case KindKeyspacePurge:
		return a.purgeKeyspace(c.Body)
	}
	return a.abandonKeyspace(c.Body)
}

// decode unmarshals a body. Protobuf accepts fields that it does not know, so that an older member
// would apply a newer request as it understands it. New kinds and formats prevent that.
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

// change applies a membership change, checked again: it may have become invalid
// since it was proposed.
func (a *applier) change(c MemberChange) ChangeResult {
	if err := a.cluster.check(c); err != nil {
		return ChangeResult{Err: err}
	}
	id := c.Member.ID
	if _, leaving := slices.BinarySearch(a.cluster.leaving, id); c.Kind == Remove && len(a.cluster.groups) > 0 && !leaving {
		return ChangeResult{Err: ErrNotLeaving} // a group was added since the proposal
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
		if len(a.cluster.members) == 1 && len(a.cluster.leaving) > 0 { // the last member stays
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
