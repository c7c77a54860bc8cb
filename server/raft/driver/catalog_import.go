package driver

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/store/state"
)

const (
	// peerCallListImports asks a member for the names of the keyspaces that it is importing. Every member
	// serves it, not only the leader. The response is a JSON array, except from older versions that do not
	// know the request.
	peerCallListImports = "keyspace/imports"
	// listImportsTimeout limits how long a member may take to respond to peerCallListImports.
	listImportsTimeout = 3 * time.Second
	// orphanedImportGracePeriod is how long the leader waits before it aborts an unfinished keyspace import
	// that an unresponsive member may be running. If that member is only partitioned, its proposals time out
	// sooner and it aborts the import itself.
	orphanedImportGracePeriod = 5 * time.Minute
)

// keyspaceImportTracker tracks this member's keyspace imports and, on the leader of the first Raft group,
// those of all members. Normally the importing member deletes the keyspace if the import fails. However, that
// member may have stopped, or have given up before the command that creates the keyspace was applied. The
// half-imported keyspace is then orphaned, and the leader deletes it.
type keyspaceImportTracker struct {
	mu sync.Mutex
	// localImportCountByName counts this member's running imports by keyspace name.
	localImportCountByName map[string]int

	// lastActiveAtByKeyspace holds, for each unfinished import, the last time at which a member may have been
	// running it. Only AbortOrphanedImports accesses this field and the next one, so they need no lock.
	lastActiveAtByKeyspace map[state.KeyspaceID]time.Time
	// lastCatalogVersionWithoutImports is the last version of the keyspace catalog that had no unfinished imports. The
	// catalog is not searched again until it changes.
	lastCatalogVersionWithoutImports catalogVersions
}

// BeginImport registers that this member is about to create and import the named keyspace. If the import is
// incomplete when end is called, the keyspace is deleted.
func (cat *Catalog) BeginImport(name string) (end func()) {
	i := &cat.imports
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.localImportCountByName == nil {
		i.localImportCountByName = map[string]int{}
	}
	i.localImportCountByName[name]++
	return func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		if i.localImportCountByName[name]--; i.localImportCountByName[name] == 0 {
			delete(i.localImportCountByName, name)
		}
	}
}

// importingKeyspaceNames returns the names of the keyspaces that this member is importing.
func (i *keyspaceImportTracker) importingKeyspaceNames() []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	// Return an empty slice instead of nil, so that the JSON response is [] and not null.
	return slices.AppendSeq([]string{}, maps.Keys(i.localImportCountByName))
}

// AbortOrphanedImports deletes the keyspaces of unfinished imports and restores that no member is running any
// more. It acts only on the leader of the first group. It is called periodically, and must not be called
// concurrently.
func (cat *Catalog) AbortOrphanedImports(ctx context.Context) error {
	unfinished := cat.unfinishedImports()
	if len(unfinished) == 0 {
		cat.imports.lastActiveAtByKeyspace = nil
		return nil
	}
	active := cat.queryActiveImports(ctx)
	now := cat.first().cfg.Runtime.Now()
	lastActive := map[state.KeyspaceID]time.Time{}
	var errs []error
	for _, k := range unfinished {
		last, known := cat.imports.lastActiveAtByKeyspace[k.ID()]
		if !known || active.mayBeImportingKeyspace(k.Info().Name) {
			last = now
		}
		lastActive[k.ID()] = last
		if active.mayBeImportingKeyspace(k.Info().Name) {
			continue
		}
		inGracePeriod := active.anyMemberUnresponsive && now.Sub(last) < orphanedImportGracePeriod
		if inGracePeriod && !cat.isRestoreInFinalPhase(k) {
			continue
		}
		// Aborting the import deletes the keyspace from the cluster's catalog. The leader of the Raft group
		// that stores the keyspace then removes its data.
		err := cat.first().proposeAndCheckResult(ctx, state.NewAbortImportCommand(k.ID()))
		if err == nil && k.Stage().IsDuplicate() {
			cat.first().cfg.Logger.Warn("aborted the unfinished restore of a keyspace; the keyspace is unchanged",
				"keyspace", k.Info().Name)
		} else if err == nil {
			cat.first().cfg.Logger.Warn("deleted a keyspace whose import did not finish", "keyspace", k.Info().Name)
		} else if !errors.Is(err, state.ErrKeyspaceNotFound) {
			// ErrKeyspaceNotFound is ignored, because it means that the import has completed or the keyspace is
			// already deleted.
			errs = append(errs, err)
		}
	}
	cat.imports.lastActiveAtByKeyspace = lastActive
	return errors.Join(errs...)
}

// isRestoreInFinalPhase reports whether the restore that is filling target has reached its last phase, in
// which the keyspace to be replaced is frozen and rejects writes.
func (cat *Catalog) isRestoreInFinalPhase(target *state.Keyspace) bool {
	source := cat.groups.lookupKeyspaceInOwningGroup(cat.machine().KeyspaceByID(target.Info().ReplacesID))
	return target.Stage().IsDuplicate() && source != nil && source.IsFrozenFor(target.ID())
}

// unfinishedImports returns the keyspaces that are being imported or restored. It returns nil if this member
// is not the leader of the first Raft group, or if the cluster's feature level is too low for aborting
// imports.
func (cat *Catalog) unfinishedImports() (unfinished []*state.Keyspace) {
	m := cat.machine()
	if !cat.first().raftGroup.Status().IsLeader() || m.FeatureLevel() < state.FeatureLevelRaftGroups {
		cat.imports.lastCatalogVersionWithoutImports = catalogVersions{}
		return nil
	}
	version := catalogVersions{firstGroupStateMachine: m, firstGroupChangeCount: m.CatalogChangeCount()}
	if cat.imports.lastCatalogVersionWithoutImports == version {
		return nil
	}
	for _, k := range m.Keyspaces() {
		// Select imports and restores, but not the targets of keyspace moves.
		if k.Stage() == state.StageImporting || m.IsRestoreTarget(k) {
			unfinished = append(unfinished, k)
		}
	}
	if len(unfinished) == 0 {
		cat.imports.lastCatalogVersionWithoutImports = version
	}
	return unfinished
}

// activeImports lists the keyspaces that any member reports it is importing, and whether that list may be
// incomplete.
type activeImports struct {
	keyspaceNames []string
	// anyMemberUnresponsive is set if a member did not respond. anyMemberTooOld is set if a member's version does
	// not support the request, so that it may be importing any keyspace.
	anyMemberUnresponsive, anyMemberTooOld bool
}

func (a *activeImports) mayBeImportingKeyspace(name string) bool {
	return a.anyMemberTooOld || slices.Contains(a.keyspaceNames, name)
}

func (cat *Catalog) queryActiveImports(ctx context.Context) activeImports {
	ctx, cancel := context.WithTimeout(ctx, listImportsTimeout)
	defer cancel()
	first := cat.first()
	all := activeImports{keyspaceNames: cat.imports.importingKeyspaceNames()}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range first.stateMachine.Load().Members() {
		if m.ID == first.cfg.ID {
			continue
		}
		wg.Go(func() {
			response, err := first.transport.Call(ctx, m.ID, peerCallListImports, nil)
			var names []string
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				all.anyMemberUnresponsive = true
			} else if json.Unmarshal(response, &names) != nil {
				all.anyMemberTooOld = true
			}
			all.keyspaceNames = append(all.keyspaceNames, names...)
		})
	}
	wg.Wait()
	return all
}
