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
	// callImports requests the names of the keyspaces that a member is importing. Every member responds with
	// a list, not only the leader. Older versions respond with something that is not a list.
	callImports = "keyspace/imports"
	// importsTimeout limits how long a member may take to respond to callImports.
	importsTimeout = 3 * time.Second
	// importGracePeriod is how long an import is kept while a member that may be running it is unresponsive.
	// If that member is partitioned, its proposals time out sooner and it aborts the import itself.
	importGracePeriod = 5 * time.Minute
)

// importTracker tracks this member's imports and, on the leader of the first group, those of all members. The
// importing member deletes the keyspace if the import fails. However, it may have stopped, or have given up
// before the command that creates the keyspace was applied. The keyspace is then orphaned, and the leader
// deletes it.
type importTracker struct {
	mu sync.Mutex
	// local counts this member's running imports by keyspace name.
	local map[string]int

	// The remaining fields are owned by the caller of AbortOrphanedImports. lastActiveAtByKeyspace holds, for
	// each unfinished import, the last time at which a member may have been running it.
	// lastVersionWithoutImports is the last catalog version that had no unfinished imports.
	lastActive   map[state.KeyspaceID]time.Time
	cleanVersion catalogVersions
}

// BeginImport registers that this member is about to create and import the named keyspace. If the import is
// incomplete when end is called, the keyspace is deleted.
func (g *Groups) BeginImport(name string) (end func()) {
	i := &g.imports
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.local == nil {
		i.local = map[string]int{}
	}
	i.local[name]++
	return func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		if i.local[name]--; i.local[name] == 0 {
			delete(i.local, name)
		}
	}
}

// names returns the names of the keyspaces that this member is importing.
func (i *importTracker) names() []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.AppendSeq([]string{}, maps.Keys(i.local)) // never null in JSON
}

// AbortOrphanedImports deletes the keyspaces of unfinished imports and restores that no member is running any
// more. It acts only on the leader of the first group. It is called periodically, and must not be called
// concurrently.
func (g *Groups) AbortOrphanedImports(ctx context.Context) error {
	unfinished := g.unfinishedImports()
	if len(unfinished) == 0 {
		g.imports.lastActive = nil
		return nil
	}
	active := g.queryImports(ctx)
	now, lastActive := g.First().cfg.Runtime.Now(), map[state.KeyspaceID]time.Time{}
	var errs []error
	for _, k := range unfinished {
		last, known := g.imports.lastActive[k.ID()]
		if !known || active.mayInclude(k.Info().Name) {
			last = now
		}
		lastActive[k.ID()] = last
		if active.mayInclude(k.Info().Name) || active.anyUnresponsive && now.Sub(last) < importGracePeriod && !g.isSourceFrozen(k) {
			continue
		}
		err := g.First().execute(ctx, state.AbortImport(k.ID())) // the leader of the keyspace's group propagates this
		if err == nil && k.Info().Replaces != 0 {
			g.First().cfg.Logger.Warn("aborted the unfinished restore of a keyspace; the keyspace is unchanged", "keyspace", k.Info().Name)
		} else if err == nil {
			g.First().cfg.Logger.Warn("deleted a keyspace whose import did not finish", "keyspace", k.Info().Name)
		} else if !errors.Is(err, state.ErrKeyspaceNotFound) { // otherwise the import is complete or the keyspace is deleted
			errs = append(errs, err)
		}
	}
	g.imports.lastActive = lastActive
	return errors.Join(errs...)
}

// isSourceFrozen reports whether the keyspace that target is about to replace is frozen for that switch, and
// so rejects writes.
func (g *Groups) isSourceFrozen(target *state.Keyspace) bool {
	source := g.resolve(g.Machine().FindID(target.Info().Replaces))
	return target.Info().Replaces != 0 && source != nil && source.Info().FrozenFor == target.ID()
}

// unfinishedImports returns the keyspaces that are being imported or restored. It returns nil unless this
// member is the leader of the first group and the feature level has the command to abort them.
func (g *Groups) unfinishedImports() (unfinished []*state.Keyspace) {
	m := g.Machine()
	if !g.First().replica.Status().IsLeader() || m.Level() < state.GroupsLevel {
		g.imports.cleanVersion = catalogVersions{}
		return nil
	}
	version := catalogVersions{first: m, firstChanges: m.CatalogChanges()}
	if g.imports.cleanVersion == version {
		return nil
	}
	for _, k := range m.Keyspaces() {
		if i := k.Info(); i.Importing && i.Replaces == 0 || m.IsRestoreTarget(k) { // not the target of a move
			unfinished = append(unfinished, k)
		}
	}
	if len(unfinished) == 0 {
		g.imports.cleanVersion = version
	}
	return unfinished
}

// activeImports combines the responses of all members to callImports.
type activeImports struct {
	names []string
	// anyUnresponsive is set if a member did not respond. anyUnsupported is set if a member's version does
	// not support the request, so that it may be importing any keyspace.
	anyUnresponsive, anyUnsupported bool
}

func (a *activeImports) mayInclude(name string) bool {
	return a.anyUnsupported || slices.Contains(a.names, name)
}

func (g *Groups) queryImports(ctx context.Context) activeImports {
	ctx, cancel := context.WithTimeout(ctx, importsTimeout)
	defer cancel()
	first := g.First()
	all := activeImports{names: g.imports.names()}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range first.machine.Load().Members() {
		if m.ID == first.cfg.ID {
			continue
		}
		wg.Go(func() {
			response, err := first.peers.Call(ctx, m.ID, callImports, nil)
			var names []string
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				all.anyUnresponsive = true
			} else if json.Unmarshal(response, &names) != nil {
				all.anyUnsupported = true
			}
			all.names = append(all.names, names...)
		})
	}
	wg.Wait()
	return all
}
