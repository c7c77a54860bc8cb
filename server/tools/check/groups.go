package check

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// Group describes a Raft group other than the first.
type Group struct {
	ID uint32 `json:"id"`
	Log
}

// checkGroups checks all groups except the first. It continues after a corrupt group and joins the errors.
func (k *checker) checkGroups() error {
	var errs []error
	for _, i := range k.storage.FirstMachine().Groups() {
		if err := k.checkGroup(i); err != nil {
			errs = append(errs, fmt.Errorf("group %d: %w", i.ID, err))
		}
	}
	slices.SortFunc(k.report.Keyspaces, func(a, b Keyspace) int { return cmp.Compare(a.ID, b.ID) })
	return errors.Join(errs...)
}

func (k *checker) checkGroup(i state.GroupInfo) error {
	g, err := k.storage.OpenGroup(i)
	if err != nil {
		return err
	}
	m := g.Machine()
	r := Group{ID: uint32(i.ID)}
	if r.Log, err = k.replay(m); err != nil {
		return err
	}
	k.report.Groups = append(k.report.Groups, r)
	keyspaces, err := checkKeyspaces(k.storage.FirstMachine(), m)
	if err != nil {
		return err
	}
	k.report.Keyspaces = append(k.report.Keyspaces, keyspaces...)
	if r.AppliedIndex == 0 {
		k.report.note("this member has no data for group %d yet; the group's leader will send it", i.ID)
	}
	for _, s := range k.storage.FirstMachine().Keyspaces() {
		if s.Info().Group == i.ID && m.FindID(s.ID()) == nil {
			k.report.note("according to this member's data, keyspace %s has not been created in group %d yet", s.Info().Name, i.ID)
		}
	}
	return nil
}
