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
	// callImports asks a member for the names of the keyspaces that it imports. Any member answers
	// with a list, not only the leader. Older versions answer with something else.
	callImports = "keyspace/imports"
	// importsTimeout is how long a member may take to answer.
	importsTimeout = 3 * time.Second
	// importPatience is for how long a member may be silent that may be importing a keyspace. If it is
	// cut off, its commands time out sooner, and it gives up the import by itself.
	importPatience = 5 * time.Minute
)

// imports has the imports of this member, and what the leader of the first group knows about the
// imports of all members. The member that imports a keyspace also deletes it if the import fails.
// But it may have stopped, or have given up before the command that creates the keyspace took
// effect. Then nobody knows of the keyspace, and the leader deletes it.
type imports struct {
	mu sync.Mutex
	// here counts this member's imports by the keyspace's name.
	here map[string]int

	// The rest belongs to the caller of AbandonImports. claimed has the keyspaces whose import has
	// not ended, with the last time at which a member may have been working on it. none is the
	// state of the catalogue when there were no such keyspaces.
	claimed map[state.KeyspaceID]time.Time
	none    catalogs
}

// BeginImport notes that this member is about to create a keyspace with a name and to fill it. If it
// is not complete when end is called, it is deleted.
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

// names are the keyspaces that this member imports.
func (i *imports) names() []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.AppendSeq([]string{}, maps.Keys(i.here)) // never null in JSON
}

// AbandonImports deletes the keyspaces that nobody imports any more, if this member leads the first
// group. It is called from time to time, and one call runs at a time.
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
		err := g.First().do(ctx, state.AbandonKeyspace(k.ID())) // the leader of its group sees that
		if err == nil && k.Info().From != 0 {
			g.First().c.Logger.Warn("gave up the restore of a keyspace, which is as it was", "keyspace", k.Info().Name)
		} else if err == nil {
			g.First().c.Logger.Warn("deleted a keyspace whose import did not end", "keyspace", k.Info().Name)
		} else if !errors.Is(err, state.ErrKeyspaceNotFound) { // else it is complete or deleted
			errs = append(errs, err)
		}
	}
	g.imports.claimed = claimed
	return errors.Join(errs...)
}

// isFrozenFor tells whether a target has been about to replace its keyspace, which refuses writes
// until then.
func (g *Groups) isFrozenFor(target *state.Keyspace) bool {
	source := g.withKeys(g.Machine().FindID(target.Info().From))
	return target.Info().From != 0 && source != nil && source.Info().Frozen == target.ID()
}

// unfinishedImports are the keyspaces that are being imported, if it is up to this member to look
// after them. Older levels have no command for that.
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

// importAnswers combines the answers of all members about their imports.
type importAnswers struct {
	names []string
	// silent: a member did not answer. older: a member does not know the question, so it may be
	// importing any keyspace.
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
