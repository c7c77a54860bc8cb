package replication

import (
	"context"
	"fmt"
	"strings"

	"metastore.io/metastore/server/store/state"
)

// maxNamesInError limits how many keyspaces an error names.
const maxNamesInError = 10

// observedKeyspace is a local keyspace with the facts about it.
type observedKeyspace struct {
	keyspace
	facts keyspaceFacts
}

// claimKeyspaces prepares the start of a standby: it makes the keyspaces that will be replaced reject writes, but
// changes no data. Unless discard is set, it refuses if any of them has data that the source lacks. It returns the
// keyspaces for rejoinKeyspaces.
func (m *Manager) claimKeyspaces(
	ctx context.Context, src *source, incarnation uint64, discard bool,
) (rejoining []observedKeyspace, _ error) {
	o := &observer{Manager: m, src: src, lister: &keyspaceLister{}, incarnation: incarnation, verifyAll: true}
	list, err := o.lister.list(ctx, src)
	if err != nil {
		return nil, err
	}
	var claims []func() error
	var used []string
	isRestart := m.defaultKeyspace().replication().IsStandby()
	for _, local := range m.opts.Catalog.Keyspaces() {
		name := local.Info().Name
		k, f, err := o.observe(ctx, name, list.find(name))
		switch {
		case err != nil:
			return nil, fmt.Errorf("keyspace %s: %w", name, err)
		case f.local == nil:
			continue
		case f.nextStep() == stepRejoin:
			rejoining = append(rejoining, observedKeyspace{k, f})
			continue
		case f.needsDiscard(isRestart):
			used = append(used, name)
		case discard && !f.local.IsReplica() && f.local.IsFenced():
			// The start could leave this stale copy alone, but it would keep the standby from following its name.
		case f.nextStep() != stepClaim:
			continue
		}
		claims = append(claims, func() error {
			if discard && !f.local.IsReplica() {
				f.rev = 0 // its clients may still be writing
			}
			if err := ignoreDeleted(claim(ctx, k, f)); err != nil {
				return fmt.Errorf("keyspace %s: %w", name, err)
			}
			return nil
		})
	}
	if len(used) > 0 && !discard {
		return nil, fmt.Errorf("the cluster cannot become a standby without losing %d of its keyspaces, such as %s; "+
			"to soft-delete them, stop their clients and discard its data at revision %d",
			len(used), strings.Join(used[:min(len(used), maxNamesInError)], ", "), m.defaultKeyspace().rev())
	}
	for _, claim := range claims {
		if err := claim(); err != nil {
			return nil, err
		}
	}
	return rejoining, nil
}

// rejoinKeyspaces finishes the start of a standby. Its session would do the same, but may never reach the source, and
// a forced promotion would then leave these keyspaces fenced.
func (m *Manager) rejoinKeyspaces(ctx context.Context, all []observedKeyspace) error {
	for _, k := range all {
		// The session may have been faster.
		if err := ignoreDeleted(m.rejoin(ctx, k.keyspace, k.facts)); err != nil && !k.replication().IsReplica() {
			return fmt.Errorf("keyspace %s: %w", k.name(), err)
		}
	}
	return nil
}

// releaseKeyspaces undoes claimKeyspaces, unless the cluster is a standby.
func (m *Manager) releaseKeyspaces(ctx context.Context) error {
	isReleasable := func(name string, r *state.Replication) bool {
		return isClaimed(name, r) && r.Cancelable && !m.defaultKeyspace().replication().IsStandby()
	}
	for _, k := range m.tenants() {
		if !isReleasable(k.name(), k.replication()) {
			continue
		}
		err := k.update(ctx, func(r *state.Replication) error {
			if isReleasable(k.name(), r) {
				cancelStart(r)
			}
			return nil
		})
		if ignoreDeleted(err) != nil {
			return fmt.Errorf("make keyspace %s writable again: %w", k.name(), err)
		}
	}
	return nil
}
