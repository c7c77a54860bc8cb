package check

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// RaftGroupReport describes a Raft group other than the first.
type RaftGroupReport struct {
	ID uint32 `json:"id"`
	Log
}

// checkGroups checks all Raft groups except the first. It continues after a corrupt group and returns the
// errors of all groups.
func (k *dataDirChecker) checkGroups() error {
	var errs []error
	for _, i := range k.storage.FirstGroupStateMachine().AdditionalGroups() {
		if err := k.checkGroup(i); err != nil {
			errs = append(errs, fmt.Errorf("group %d: %w", i.ID, err))
		}
	}
	slices.SortFunc(k.report.Keyspaces, func(a, b KeyspaceReport) int { return cmp.Compare(a.ID, b.ID) })
	return errors.Join(errs...)
}

func (k *dataDirChecker) checkGroup(i state.GroupInfo) error {
	g, err := k.storage.OpenGroup(i)
	if err != nil {
		return err
	}
	m := g.Machine()
	r := RaftGroupReport{ID: uint32(i.ID)}
	if r.Log, err = k.replayCommittedEntries(m); err != nil {
		return err
	}
	k.report.OtherRaftGroups = append(k.report.OtherRaftGroups, r)
	keyspaces, err := checkKeyspaces(k.storage.FirstGroupStateMachine(), m)
	if err != nil {
		return err
	}
	k.report.Keyspaces = append(k.report.Keyspaces, keyspaces...)
	if r.AppliedIndex == 0 {
		k.report.addNote("this member has no data for group %d yet; the group's leader will send it", i.ID)
	}
	for _, s := range k.storage.FirstGroupStateMachine().Keyspaces() {
		if s.Info().Group == i.ID && m.KeyspaceByID(s.ID()) == nil {
			k.report.addNote("according to this member's data, keyspace %s has not been created in group %d yet", s.Info().Name, i.ID)
		}
	}
	return nil
}
