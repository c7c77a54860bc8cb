package driver

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// Machine returns the state machine of the first group, which holds the keyspace catalog.
func (g *Groups) Machine() *state.Machine { return g.FirstDriver().Machine() }

// FindKeyspace returns the keyspace with the given name, or nil if this member does not know it. The result
// cannot serve requests (see state.Keyspace.IsServable) while the keyspace is being imported, or until this
// member has applied its creation in the Raft group that stores it.
func (g *Groups) FindKeyspace(name string) *state.Keyspace {
	return g.lookupKeyspaceInOwningGroup(g.Machine().KeyspaceByName(name))
}

// Keyspaces lists all keyspaces except the default one. As with FindKeyspace, some of them may not be able to
// serve requests yet.
func (g *Groups) Keyspaces() []*state.Keyspace {
	var all []*state.Keyspace
	for _, k := range g.Machine().Keyspaces() {
		// Skip the temporary duplicates that exist while a keyspace moves between Raft groups: the unfinished
		// new copy, and the old copy that is not removed yet.
		if !k.Stage().IsDuplicate() {
			all = append(all, g.lookupKeyspaceInOwningGroup(k))
		}
	}
	return all
}

// lookupKeyspaceInOwningGroup takes a keyspace's entry in the cluster-wide catalog, and returns the keyspace from
// the Raft group that stores its keys. It returns k itself if that group does not have the keyspace on this
// member yet.
func (g *Groups) lookupKeyspaceInOwningGroup(k *state.Keyspace) *state.Keyspace {
	if k == nil || k.Info().Group == 0 || k.Stage().IsFilling() {
		return k
	}
	if d := g.driverForKeyspace(k); d != nil {
		if stored := d.stateMachine.Load().KeyspaceByID(k.ID()); stored != nil {
			return stored
		}
	}
	return k
}

// CatalogEntry returns the metadata that the cluster's keyspace catalog holds for keyspace k.
func (g *Groups) CatalogEntry(k *state.Keyspace) *state.KeyspaceInfo {
	if c := g.Machine().KeyspaceByID(k.ID()); c != nil {
		return c.Info()
	}
	return k.Info()
}

// driverForKeyspace returns the driver of the group that stores a keyspace, or nil if this member has not opened that
// group yet.
func (g *Groups) driverForKeyspace(k *state.Keyspace) *Driver {
	if group := k.Info().Group; group != 0 {
		return g.DriverByID(group)
	}
	return g.DriverByID(k.Group())
}

// AwaitKeyspace returns once this member has applied all catalog changes to the named keyspace that completed
// before the call, such as its creation through another member.
func (g *Groups) AwaitKeyspace(ctx context.Context, name string) error {
	if err := g.FirstDriver().ReadBarrier(ctx); err != nil {
		return err
	}
	k := g.Machine().KeyspaceByName(name)
	if k == nil || k.Info().Group == 0 || k.Stage().IsFilling() {
		return nil
	}
	_, err := g.ensureKeyspaceInGroup(ctx, k)
	return err
}

// CreateKeyspace creates a keyspace in the least loaded group. i.ID and i.Group are ignored. If
// CreateKeyspace returns both a keyspace and an error, the keyspace is in the catalog but its group has not
// created it yet.
func (g *Groups) CreateKeyspace(ctx context.Context, caller auth.Identity, i state.KeyspaceInfo) (*state.Keyspace, error) {
	if i.Importing || g.minRevisionForKeyspaceName(i.Name) == 0 {
		// Try to create the keyspace directly. ErrNameOfDeletedKeyspace means that a deleted keyspace had the
		// same name, which this member did not know yet; that case is handled below.
		if k, err := g.createKeyspace(ctx, caller, i); i.Importing || !errors.Is(err, state.ErrNameUsedByDeletedKeyspace) {
			return k, err
		}
	}
	// Clients may have seen revisions of an earlier keyspace with this name, so the new keyspace must start
	// at a higher revision. Create it through an empty import, which can set the first revision.
	defer g.BeginImport(i.Name)()
	i.Importing = true
	// Ignore cancellation from here on, so that a client that cancels and retries never finds a half-created
	// keyspace.
	ctx = context.WithoutCancel(ctx)
	k, err := g.createKeyspace(ctx, caller, i)
	if err == nil {
		err = g.finishKeyspaceImport(ctx, caller, k, g.minRevisionForKeyspaceName(i.Name))
	}
	if err == nil {
		return g.ensureKeyspaceInGroup(ctx, k)
	}
	if k != nil {
		err = errors.Join(err, g.FirstDriver().proposeAndCheckResult(ctx, state.NewAbortImportCommand(k.ID())))
	}
	return nil, err
}

// lastRevOfDeletedKeyspace returns the last revision of a deleted keyspace with the given name. It returns 0
// if the cluster's feature level is too low to let a new keyspace start after that revision.
func (g *Groups) lastRevOfDeletedKeyspace(name string) int64 {
	if g.Machine().FeatureLevel() < state.FeatureLevelHostedControlPlanes {
		return 0
	}
	return g.Machine().LastRevOfDeletedKeyspace(name)
}

// minRevisionForKeyspaceName returns the revision above which a new, empty keyspace with this name must start, so
// that clients never see revisions go backwards. That is the last revision of a deleted keyspace with the
// same name. After a cluster restore it is unknown which names existed, so the result is at least
// Machine.PreRestoreMaxRev.
func (g *Groups) minRevisionForKeyspaceName(name string) int64 {
	if g.Machine().FeatureLevel() < state.FeatureLevelHostedControlPlanes {
		return 0
	}
	return max(g.lastRevOfDeletedKeyspace(name), g.Machine().PreRestoreMaxRev())
}

func (g *Groups) createKeyspace(ctx context.Context, caller auth.Identity, i state.KeyspaceInfo) (*state.Keyspace, error) {
	c := state.NewCreateKeyspaceInGroupCommand(g.leastLoadedGroup(), i.Name, i.Settings, i.Importing)
	c.Caller = caller
	r, _, err := g.FirstDriver().Propose(ctx, c)
	if err = cmp.Or(err, r.Err); err != nil {
		return nil, err
	}
	// Look the keyspace up by ID, because a newer keyspace may already have taken its name.
	k := g.Machine().KeyspaceByID(state.CreatedKeyspaceID(r))
	if k == nil {
		return nil, state.ErrKeyspaceNotFound // another client has already deleted the new keyspace
	}
	if k.Info().Group == 0 {
		return k, nil
	}
	stored, err := g.ensureKeyspaceInGroup(ctx, k)
	if err != nil {
		return k, err
	}
	return stored, nil
}

// ensureKeyspaceInGroup takes a keyspace from the cluster-wide catalog, creates it in the Raft group that it
// is assigned to if that has not happened yet, and returns it from that group. It follows the keyspace if it
// moves concurrently.
func (g *Groups) ensureKeyspaceInGroup(ctx context.Context, k *state.Keyspace) (*state.Keyspace, error) {
	first, origin := g.FirstDriver(), cmp.Or(k.Info().OriginalID, k.ID())
	for {
		if k = first.stateMachine.Load().KeyspaceByOriginalID(origin); k == nil {
			return nil, state.ErrKeyspaceNotFound
		}
		if d := g.driverForKeyspace(k); d != nil {
			stored := d.stateMachine.Load().KeyspaceByID(k.ID())
			if stored != nil && (stored.IsServable() || k.Stage().IsFilling()) {
				return stored, nil
			}
			var err error
			if stored == nil {
				err = g.commitStep(ctx, d, k.ID(), stepPlace)
			} else {
				// The keyspace has moved to this group, but this member has not applied the last of the copied
				// rows yet.
				err = d.ReadBarrier(ctx)
			}
			if err != nil && !errors.Is(err, state.ErrKeyspaceNotFound) {
				return nil, err
			}
			if err == nil {
				continue
			}
		}
		// This member has not opened the keyspace's group yet, or the keyspace has just been moved or
		// deleted. Wait, catch up with the catalog, and retry.
		if err := first.sleep(ctx, first.cfg.TickInterval); err != nil {
			return nil, err
		}
		if err := first.ReadBarrier(ctx); err != nil {
			return nil, err
		}
	}
}

// commitStep completes a request's change to the catalog: it commits the keyspace's next step in the group of d. If
// that is not one of the expected steps, a concurrent request has changed the keyspace again, and commitStep returns
// state.ErrKeyspaceNotFound.
func (g *Groups) commitStep(ctx context.Context, d *Driver, id state.KeyspaceID, expected ...keyspaceStep) error {
	for {
		o := observeCatalog(g.Machine(), d.cfg.GroupID, id)
		step, _ := nextStep(o.keyspaceFacts)
		if !slices.Contains(expected, step) {
			return state.ErrKeyspaceNotFound
		}
		if err := d.proposeAndCheckResult(ctx, o.command(step)); !errors.Is(err, state.ErrStalePlacement) {
			return err
		}
		// The group has seen a newer catalog than this member.
		if err := g.FirstDriver().ReadBarrier(ctx); err != nil {
			return err
		}
	}
}

// ProposeImport proposes a command that adds rows to a keyspace that is being imported, or that finishes the
// import. The imported revisions are kept unchanged, unless a deleted keyspace had the same name: the
// revision is then bumped above that keyspace's last one. After a cluster restore, the names of deleted
// keyspaces may be unknown. The name is then assumed to be new, as it is for most imports.
func (g *Groups) ProposeImport(ctx context.Context, caller auth.Identity, k *state.Keyspace, c state.Command) error {
	if c.Kind == state.KindImportFinish {
		return g.finishKeyspaceImport(ctx, caller, k, g.lastRevOfDeletedKeyspace(k.Info().Name))
	}
	d := g.driverForKeyspace(k)
	if d == nil {
		return raftgroup.ErrNoLeader
	}
	if err := g.checkSpaceForKeyspaceCopy(k); err != nil {
		return err
	}
	c.Caller = caller
	return d.proposeAndCheckResult(ctx, c)
}

// finishKeyspaceImport makes a fully imported keyspace available to clients. If rev is not 0, the keyspace's
// revisions continue after rev.
func (g *Groups) finishKeyspaceImport(ctx context.Context, caller auth.Identity, k *state.Keyspace, rev int64) error {
	d := g.driverForKeyspace(k)
	if d == nil {
		return raftgroup.ErrNoLeader
	}
	if err := d.finishImportAndBumpRevision(ctx, caller, k.ID(), rev); err != nil || d.isFirstGroup() {
		return err
	}
	c := state.NewFinishImportCommand(k.ID())
	c.Caller = caller
	// Also mark the import as finished in the cluster's keyspace catalog, which makes the keyspace available
	// to clients.
	return g.FirstDriver().proposeAndCheckResult(ctx, c)
}

// groupWriteLoad is an exponentially decaying sum of the bytes that a group has written.
type groupWriteLoad struct {
	mu                 sync.Mutex
	recentWrittenBytes float64
	updatedAt          time.Time
}

const (
	// writeLoadDecayTime is the time after which written bytes have decayed to 1/e.
	writeLoadDecayTime = time.Minute
	// writeLoadGranularityBytes is the unit to which the recent write loads of Raft groups are rounded down
	// before they are compared, so that small differences are ignored.
	writeLoadGranularityBytes = 4 << 20
)

func (l *groupWriteLoad) addWrittenBytes(bytes int64, now time.Time) (recent float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recentWrittenBytes = l.recentWrittenBytes*math.Exp(-float64(now.Sub(l.updatedAt))/float64(writeLoadDecayTime)) + float64(bytes)
	l.updatedAt = now
	return l.recentWrittenBytes
}

// leastLoadedGroup chooses the Raft group for a new keyspace: the one with the lowest recent write load or,
// if loads are equal, with the fewest keyspaces. The first group is returned as 0, because the keyspace
// catalog stores it that way.
func (g *Groups) leastLoadedGroup() state.GroupID {
	count := g.keyspaceCountByGroup()
	best, minLoad, minCount := state.GroupID(0), math.Inf(1), 0
	for _, d := range g.Drivers() {
		id := d.cfg.GroupID
		steps := math.Floor(d.writeLoad.addWrittenBytes(0, d.cfg.Runtime.Now()) / writeLoadGranularityBytes)
		if d.raftGroup.Status().LeaderID != 0 && (steps < minLoad || steps == minLoad && count[id] < minCount) {
			best, minLoad, minCount = id, steps, count[id]
		}
	}
	if best == state.FirstGroup {
		return 0
	}
	return best
}
