package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
)

// When one member goes on alone, it may have newer entries of another group than of the first one. Then the
// other group has keyspaces that the first one has never heard of, and notes later indexes of the first group
// than there are. No other member can explain them any more.

// Missed returns the keyspaces of another group that the first group, which is m, has not heard of. Imports that
// have not ended are left out.
func (m *Machine) Missed(in *Machine) (missed []*Keyspace) {
	for _, k := range slices.Concat(in.Keyspaces(), in.Retired()) {
		if k.id > m.lastID && m.retired[k.id] == nil && !k.Info().Filling {
			missed = append(missed, k)
		}
	}
	return missed
}

// MissedRevivals returns the deleted keyspaces of the first group, which is m, that another group has brought back
// since. Some of them may have been deleted again.
func (m *Machine) MissedRevivals(in *Machine) (missed []*Keyspace) {
	if at, _ := m.Applied(); in.DisplacedAt() <= at { // the other group is not ahead, and may lack a deletion
		return nil
	}
	for _, k := range m.Retired() {
		again := in.retired[k.id]
		if in.byID[k.id] != nil || again != nil && again.Info().DeletedAt > k.Info().DeletedAt {
			missed = append(missed, k)
		}
	}
	return missed
}

// GoOnWith makes the first group, which is m, fit the other groups. The keyspaces that it has missed count as
// deleted today: they can come back, and nobody else gets their IDs. The same holds if it has missed that a
// deleted keyspace came back. The level has to be RetiringLevel or higher.
// A crash on the way does no harm if the next start calls GoOnWith again. Nothing else may run.
func (m *Machine) GoOnWith(others []*Machine, now time.Time) error {
	for _, o := range others {
		for _, k := range m.MissedRevivals(o) {
			if err := m.redateDeletion(k, now); err != nil {
				return err
			}
		}
	}
	if err := m.applyMissed(m.missedOpenings(others)); err != nil {
		return fmt.Errorf("open a keyspace that is complete in its group: %w", err)
	}
	if err := m.applyMissed(m.missedDeletions(others)); err != nil {
		return fmt.Errorf("delete a keyspace that its group has deleted: %w", err)
	}
	retirements, err := m.retireMissed(others, now)
	if err == nil {
		err = m.applyMissed(retirements)
	}
	if err != nil {
		return fmt.Errorf("keep a keyspace that the first group has missed: %w", err)
	}
	last := m.lastID
	for _, o := range others {
		last = max(last, o.highestID())
	}
	if err := m.skipIDs(last); err != nil {
		return err
	}
	index, _ := m.Applied()
	for _, o := range others {
		if err := o.followFrom(index); err != nil {
			return err
		}
	}
	return nil
}

// redateDeletion gives a deleted keyspace the whole time to come back again. No command does this, and the keyspace
// cannot come back for a moment instead: another one may have its name.
func (m *Machine) redateDeletion(k *Keyspace, now time.Time) error {
	i := *k.Info()
	i.DeletedAt = max(i.DeletedAt, now.UnixMilli())
	b := engine.NewBatch()
	putKeyspace(b, m.prefix, &i)
	if err := m.engine.Apply(b); err != nil {
		return fmt.Errorf("keep the deleted keyspace %q for longer: %w", i.Name, err)
	}
	k.info.Store(&i)
	return nil
}

// applyMissed applies commands as if the first group had agreed on them.
func (m *Machine) applyMissed(commands []Command) error {
	if len(commands) == 0 {
		return nil
	}
	index, term := m.Applied()
	for i := range commands {
		commands[i].By = auth.Identity{User: "root", Revision: m.Auth().Revision()}
	}
	out, err := m.Apply([]Entry{{Index: index + 1, Term: term, Commands: commands}})
	if err != nil {
		return err
	}
	for _, r := range out.Entries[0].Results {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

// missedOpenings are the commands that end imports and moves whose last step the first group has missed. Without
// them, it would give up the new keyspace, which may be the only copy by now. A keyspace is complete once its own
// group has opened it.
func (m *Machine) missedOpenings(others []*Machine) (commands []Command) {
	for _, k := range m.Keyspaces() {
		i, in := k.Info(), m.groupOf(k, others)
		if in == nil || in.FindID(k.id) == nil || in.FindID(k.id).Info().Filling {
			continue
		}
		switch source := m.byID[i.From]; {
		case i.From == 0 && i.Filling:
			commands = append(commands, OpenKeyspace(k.id))
		case source != nil && source != k: // k is the target of a move or a restore
			from := m.groupOf(source, others)
			if from == nil || from == m && in == m || from.wentOnWith(source.id, in.FindID(k.id)) {
				continue
			}
			_, seen := from.Applied()
			_, now := in.Applied()
			commands = append(commands, SwitchKeyspace(k.id, TermBase(seen+source.Info().TermBase, now)))
		}
	}
	return commands
}

// groupOf returns the group that has a keyspace of the first group's catalogue; nil: this member lacks it.
func (m *Machine) groupOf(k *Keyspace, others []*Machine) *Machine {
	if k.Info().Group == 0 {
		return m
	}
	for _, o := range others {
		if o.group == k.Info().Group {
			return o
		}
	}
	return nil
}

// wentOnWith tells whether a keyspace of this group was in use again after target was opened in its place. So the
// move or the restore was given up.
func (m *Machine) wentOnWith(id KeyspaceID, target *Keyspace) bool {
	source := m.FindID(id)
	switch {
	case source == nil:
		return m.FindRetired(id) != nil // else it is deleted, because target has replaced it
	case source.Info().Frozen == target.id:
		return false
	case target.group == m.group: // it was frozen before, in the same log
		return true
	}
	// The target has newer writes if this member has missed the freeze.
	return source.kv != nil && source.kv.Rev() > target.kv.Rev()
}

// missedDeletions are the commands that delete keyspaces whose own group has given them up. It does so only after
// the first group. The group is still removing their rows, or has none left and has followed a newer first group. The
// second also holds for a keyspace that was never placed, of which there are no data.
func (m *Machine) missedDeletions(others []*Machine) (commands []Command) {
	at, _ := m.Applied()
	for _, k := range slices.Concat(m.Keyspaces(), m.Retired()) {
		o := m.groupOf(k, others)
		if o == nil || o == m || o.byID[k.id] != nil || o.retired[k.id] != nil ||
			o.DisplacedAt() <= at && !slices.Contains(o.gone, k.id) {
			continue
		}
		switch i := k.Info(); {
		case m.retired[k.id] != nil:
			commands = append(commands, PurgeKeyspace(i))
		case i.Filling || i.From != 0:
			commands = append(commands, AbandonKeyspace(k.id))
		default:
			commands = append(commands, DeleteKeyspace(k.id))
		}
	}
	return commands
}

// retireMissed takes up the keyspaces that the first group has missed, and returns the commands that retire them.
func (m *Machine) retireMissed(others []*Machine, now time.Time) (commands []Command, err error) {
	var missed []*Keyspace
	for _, o := range others {
		missed = append(missed, m.Missed(o)...)
	}
	// Of several with one name, the newest is the last one that had it, and may have it again.
	slices.SortFunc(missed, func(a, b *Keyspace) int { return cmp.Compare(a.id, b.id) })
	for _, k := range missed {
		here, err := m.openOther(KeyspaceInfo{ID: k.id, Name: k.Info().Name, Group: k.group})
		if err != nil {
			return nil, err
		}
		m.byID[k.id] = here // readers do not get to know it
		commands = append(commands, RetireKeyspace(k.id, k.kv.Rev(), now))
	}
	return commands, nil
}

// highestID is the highest ID of a keyspace that the group has, or whose rows it has.
func (m *Machine) highestID() (highest KeyspaceID) {
	for _, k := range slices.Concat(m.Keyspaces(), m.Retired()) {
		highest = max(highest, k.id)
	}
	for _, id := range m.gone {
		highest = max(highest, id)
	}
	return highest
}

// skipIDs makes last the newest ID that was given.
func (m *Machine) skipIDs(last KeyspaceID) error {
	if last == m.lastID {
		return nil
	}
	b := engine.NewBatch()
	putKeyspaceLast(b, m.prefix, last)
	if err := m.engine.Apply(b); err != nil {
		return fmt.Errorf("skip the IDs of other groups: %w", err)
	}
	m.lastID = last
	m.newest.Store(uint32(last))
	return nil
}

// followFrom makes the group accept placements of the first group again, which has gone back to an index.
func (m *Machine) followFrom(index uint64) error {
	if m.displacedAt.Load() <= index {
		return nil
	}
	b := engine.NewBatch()
	putDisplacedAt(b, m.prefix, index)
	if err := m.engine.Apply(b); err != nil {
		return fmt.Errorf("follow the first group from index %d: %w", index, err)
	}
	m.displacedAt.Store(index)
	return nil
}
