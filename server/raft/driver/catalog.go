package driver

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// Catalog creates, imports, moves, restores, deletes and purges keyspaces. It commits each change in the first Raft
// group, which holds the keyspace catalog, and then in the group that stores the keyspace; see nextStep. A member has
// one Catalog. Its methods are safe for concurrent use, unless noted otherwise.
type Catalog struct {
	groups  *Groups
	moves   keyspaceMoveTracker
	imports keyspaceImportTracker
	// softDeletions lets PurgeSoftDeleted measure the age of soft deletions without trusting the wall clock.
	softDeletions softDeletionTracker
}

// Catalog returns the member's Catalog.
func (g *Groups) Catalog() *Catalog { return &g.catalog }

func (cat *Catalog) first() *Driver { return cat.groups.FirstDriver() }

func (cat *Catalog) machine() *state.Machine { return cat.groups.Machine() }

// AwaitKeyspace returns once this member has applied all catalog changes to the named keyspace that completed
// before the call, such as its creation through another member.
func (cat *Catalog) AwaitKeyspace(ctx context.Context, name string) error {
	if err := cat.first().ReadBarrier(ctx); err != nil {
		return err
	}
	k := cat.machine().KeyspaceByName(name)
	if k == nil || k.Info().Group == 0 || k.Stage().IsFilling() {
		return nil
	}
	_, err := cat.ensureKeyspaceInGroup(ctx, k)
	return err
}

// CreateKeyspace creates a keyspace in the least loaded group. i.ID and i.Group are ignored. If
// CreateKeyspace returns both a keyspace and an error, the keyspace is in the catalog but its group has not
// created it yet.
func (cat *Catalog) CreateKeyspace(ctx context.Context, caller auth.Identity, i state.KeyspaceInfo) (*state.Keyspace, error) {
	importing := i.Stage().IsFilling()
	if importing || cat.minRevisionForKeyspaceName(i.Name) == 0 {
		// Try to create the keyspace directly. ErrNameUsedByDeletedKeyspace means that a deleted keyspace had the
		// same name, which this member did not know yet; that case is handled below.
		if k, err := cat.createKeyspace(ctx, caller, i); importing || !errors.Is(err, state.ErrNameUsedByDeletedKeyspace) {
			return k, err
		}
	}
	// Clients may have seen revisions of an earlier keyspace with this name, so the new keyspace must start
	// at a higher revision. Create it through an empty import, which can set the first revision.
	defer cat.BeginImport(i.Name)()
	i.Importing = true
	// Ignore cancellation from here on, so that a client that cancels and retries never finds a half-created
	// keyspace.
	ctx = context.WithoutCancel(ctx)
	k, err := cat.createKeyspace(ctx, caller, i)
	if err == nil {
		err = cat.finishKeyspaceImport(ctx, caller, k, cat.minRevisionForKeyspaceName(i.Name))
	}
	if err == nil {
		return cat.ensureKeyspaceInGroup(ctx, k)
	}
	if k != nil {
		err = errors.Join(err, cat.first().proposeAndCheckResult(ctx, state.NewAbortImportCommand(k.ID())))
	}
	return nil, err
}

// lastRevOfDeletedKeyspace returns the last revision of a deleted keyspace with the given name. It returns 0
// if the cluster's feature level is too low to let a new keyspace start after that revision.
func (cat *Catalog) lastRevOfDeletedKeyspace(name string) int64 {
	if cat.machine().FeatureLevel() < state.FeatureLevelHostedControlPlanes {
		return 0
	}
	return cat.machine().LastRevOfDeletedKeyspace(name)
}

// minRevisionForKeyspaceName returns the revision above which a new, empty keyspace with this name must start, so
// that clients never see revisions go backwards. That is the last revision of a deleted keyspace with the
// same name. After a cluster restore it is unknown which names existed, so the result is at least
// Machine.PreRestoreMaxRev.
func (cat *Catalog) minRevisionForKeyspaceName(name string) int64 {
	if cat.machine().FeatureLevel() < state.FeatureLevelHostedControlPlanes {
		return 0
	}
	return max(cat.lastRevOfDeletedKeyspace(name), cat.machine().PreRestoreMaxRev())
}

func (cat *Catalog) createKeyspace(ctx context.Context, caller auth.Identity, i state.KeyspaceInfo) (*state.Keyspace, error) {
	c := state.NewCreateKeyspaceInGroupCommand(cat.groups.leastLoadedGroup(), i.Name, i.Settings, i.Stage().IsFilling())
	c.Caller = caller
	r, _, err := cat.first().Propose(ctx, c)
	if err = cmp.Or(err, r.Err); err != nil {
		return nil, err
	}
	// Look the keyspace up by ID, because a newer keyspace may already have taken its name.
	k := cat.machine().KeyspaceByID(state.CreatedKeyspaceID(r))
	if k == nil {
		return nil, state.ErrKeyspaceNotFound // another client has already deleted the new keyspace
	}
	if k.Info().Group == 0 {
		return k, nil
	}
	stored, err := cat.ensureKeyspaceInGroup(ctx, k)
	if err != nil {
		return k, err
	}
	return stored, nil
}

// ensureKeyspaceInGroup takes a keyspace from the cluster-wide catalog, creates it in the Raft group that it
// is assigned to if that has not happened yet, and returns it from that group. It follows the keyspace if it
// moves concurrently.
func (cat *Catalog) ensureKeyspaceInGroup(ctx context.Context, k *state.Keyspace) (*state.Keyspace, error) {
	first := cat.first()
	origin := cmp.Or(k.Info().OriginalID, k.ID())
	for {
		if k = first.stateMachine.Load().KeyspaceByOriginalID(origin); k == nil {
			return nil, state.ErrKeyspaceNotFound
		}
		if d := cat.groups.driverForKeyspace(k); d != nil {
			stored := d.stateMachine.Load().KeyspaceByID(k.ID())
			if stored != nil {
				if stored.IsServable() || k.Stage().IsFilling() {
					return stored, nil
				}
			}
			var err error
			if stored == nil {
				err = cat.commitStep(ctx, d, k.ID(), stepPlace)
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
func (cat *Catalog) commitStep(ctx context.Context, d *Driver, id state.KeyspaceID, expected ...keyspaceStep) error {
	for {
		o := observeCatalog(cat.machine(), d.cfg.GroupID, id)
		step, _ := nextStep(o.keyspaceFacts)
		if !slices.Contains(expected, step) {
			return state.ErrKeyspaceNotFound
		}
		if err := d.proposeAndCheckResult(ctx, o.command(step)); !errors.Is(err, state.ErrStalePlacement) {
			return err
		}
		// The group has seen a newer catalog than this member.
		if err := cat.first().ReadBarrier(ctx); err != nil {
			return err
		}
	}
}

// ProposeImport proposes a command that adds rows to a keyspace that is being imported, or that finishes the
// import. The imported revisions are kept unchanged, unless a deleted keyspace had the same name: the
// revision is then bumped above that keyspace's last one. After a cluster restore, the names of deleted
// keyspaces may be unknown. The name is then assumed to be new, as it is for most imports.
func (cat *Catalog) ProposeImport(ctx context.Context, caller auth.Identity, k *state.Keyspace, c state.Command) error {
	if c.Kind == state.KindImportFinish {
		return cat.finishKeyspaceImport(ctx, caller, k, cat.lastRevOfDeletedKeyspace(k.Info().Name))
	}
	d := cat.groups.driverForKeyspace(k)
	if d == nil {
		return raftgroup.ErrNoLeader
	}
	if err := cat.checkSpaceForKeyspaceCopy(k); err != nil {
		return err
	}
	c.Caller = caller
	return d.proposeAndCheckResult(ctx, c)
}

// finishKeyspaceImport makes a fully imported keyspace available to clients. If rev is not 0, the keyspace's
// revisions continue after rev.
func (cat *Catalog) finishKeyspaceImport(ctx context.Context, caller auth.Identity, k *state.Keyspace, rev int64) error {
	d := cat.groups.driverForKeyspace(k)
	if d == nil {
		return raftgroup.ErrNoLeader
	}
	if err := finishImportAndBumpRevision(ctx, d, caller, k.ID(), rev, nil); err != nil || d.isFirstGroup() {
		return err
	}
	c := state.NewFinishImportCommand(k.ID())
	c.Caller = caller
	// Also mark the import as finished in the cluster's keyspace catalog, which makes the keyspace available
	// to clients.
	return cat.first().proposeAndCheckResult(ctx, c)
}
