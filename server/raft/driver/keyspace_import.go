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
	importPatience = 5 * time.Minute
)

// importTracker tracks this member's imports and, on the leader of the first group, those of all members. The
// importing member deletes the keyspace if the import fails. However, it may have stopped, or have given up
// before the command that creates the keyspace was applied. The keyspace is then orphaned, and the leader
// deletes it.
type imports struct {
	mu sync.Mutex
	// local counts this member's running imports by keyspace name.
	here map[string]int

	// The remaining fields are owned by the caller of AbortOrphanedImports. lastActive holds, for each
	// unfinished import, the last time at which a member may have been running it. cleanVersion is the last
	// catalog version that had no unfinished imports.
	claimed map[state.KeyspaceID]time.Time
	none    catalogs
}

// BeginImport registers that this member is about to create and import the named keyspace. If the import is
// incomplete when end is called, the keyspace is deleted.
func (g *Groups) BeginImport(name string) (end func()) {
	i := &g.imports
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.here == nil {
		i.here = map[string]int{}
	}
	i.here[name]++
	return func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		if i.here[name]--; i.here[name] == 0 {
			delete(i.here, name)
		}
	}
}

// names returns the names of the keyspaces that this member is importing.
func (i *imports) names() []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.AppendSeq([]string{}, maps.Keys(i.here)) // never null in JSON
}

// AbortOrphanedImports deletes the keyspaces of unfinished imports and restores that no member is running any
// more. It acts only on the leader of the first group. It is called periodically, and must not be called
// concurrently.
func (g *Groups) AbandonImports(ctx context.Context) error {
	unfinished := g.unfinishedImports()
	if len(unfinished) == 0 {
		g.imports.claimed = nil
		return nil
	}
	answers := g.askImports(ctx)
	now, claimed := g.First().c.Runtime.Now(), map[state.KeyspaceID]time.Time{}
	var errs []error
	for _, k := range unfinished {
		last, known := g.imports.claimed[k.ID()]
		if !known || answers.has(k.Info().Name) {
			last = now
		}
		claimed[k.ID()] = last
		if answers.has(k.Info().Name) || answers.silent && now.Sub(last) < importPatience && !g.isFrozenFor(k) {
			continue
		}
		err := g.First().do(ctx, state.AbandonKeyspace(k.ID())) // the leader of the keyspace's group propagates this
		if err == nil && k.Info().From != 0 {
			g.First().c.Logger.Warn("aborted the unfinished restore of a keyspace; the keyspace is unchanged", "keyspace", k.Info().Name)
		} else if err == nil {
			g.First().c.Logger.Warn("deleted a keyspace whose import did not finish", "keyspace", k.Info().Name)
		} else if !errors.Is(err, state.ErrKeyspaceNotFound) { // otherwise the import is complete or the keyspace is deleted
			errs = append(errs, err)
		}
	}
	g.imports.claimed = claimed
	return errors.Join(errs...)
}

// isSourceFrozen reports whether the keyspace that target is about to replace is frozen for that switch, and
// so rejects writes.
func (g *Groups) isFrozenFor(target *state.Keyspace) bool {
	source := g.withKeys(g.Machine().FindID(target.Info().From))
	return target.Info().From != 0 && source != nil && source.Info().Frozen == target.ID()
}

// unfinishedImports returns the keyspaces that are being imported or restored. It returns nil unless this
// member is the leader of the first group and the feature level has the command to abort them.
func (g *Groups) unfinishedImports() (unfinished []*state.Keyspace) {
	m := g.Machine()
	if !g.First().replica.Status().IsLeader() || m.Level() < state.GroupsLevel {
		g.imports.none = catalogs{}
		return nil
	}
	now := catalogs{home: m, homeChanges: m.CatalogChanges()}
	if g.imports.none == now {
		return nil
	}
	for _, k := range m.Keyspaces() {
		if i := k.Info(); i.Filling && i.From == 0 || m.ReplacesByRestore(k) { // not the target of a move
			unfinished = append(unfinished, k)
		}
	}
	if len(unfinished) == 0 {
		g.imports.none = now
	}
	return unfinished
}

// activeImports combines the responses of all members to callImports.
type importAnswers struct {
	names []string
	// anyUnresponsive is set if a member did not respond. anyUnsupported is set if a member's version does
	// not support the request, so that it may be importing any keyspace.
	silent, older bool
}

func (a *importAnswers) has(name string) bool { return a.older || slices.Contains(a.names, name) }

func (g *Groups) askImports(ctx context.Context) importAnswers {
	ctx, cancel := context.WithTimeout(ctx, importsTimeout)
	defer cancel()
	first := g.First()
	all := importAnswers{names: g.imports.names()}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, m := range first.machine.Load().Members() {
		if m.ID == first.c.ID {
			continue
		}
		asked.Go(func() {
			answer, err := first.peers.Call(ctx, m.ID, callImports, nil)
			var names []string
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				all.silent = true
			} else if json.Unmarshal(answer, &names) != nil {
				all.older = true
			}
			all.names = append(all.names, names...)
		})
	}
	asked.Wait()
	return all
}
