package sim

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

// never is the index of an event that has not happened.
const never = math.MaxUint64

// keyspace is the oracle's record of one keyspace. The first member to publish a revision defines that
// revision, and all other members are compared with it.
type keyspace struct {
	// id is the keyspace's original ID.
	id   state.KeyspaceID
	name string
	// former is the previous keyspace with the same name, or nil.
	former *keyspace
	// placement is the current placement, and placements lists all that the keyspace has had.
	*placement
	placements []*placement

	// events has the events of each revision as text, allEvents has all events in order, and versions has the
	// history of each key. rev is the newest revision.
	events    map[int64]string
	allEvents []*mvccpb.Event
	versions  map[string][]version
	rev       int64
	// revGaps lists the revisions at which the keyspace continued after a gap. Earlier revisions can no
	// longer be read or watched.
	revGaps []int64
	// backup is an earlier state that the keyspace may be restored from, or nil.
	backup *keyspaceBackup

	// history has the client operations. ackedRev is the highest revision in any response. lastObserved has
	// the newest known value of each key, which transactions compare against.
	history      []*op
	ackedRev     int64
	lastObserved [maxKeys]observedValue

	// ackedTerm is the highest term in any write response.
	ackedTerm uint64
	// imported has the initial values from an import.
	imported [maxKeys]string
	// deletedAt is when the deletion was first acknowledged, and undeletedAt is when the keyspace was last
	// undeleted. Each is 0 if that has not happened.
	deletedAt, undeletedAt int64
	// names has the keyspace's former names.
	names []formerName
}

// version is the value of a key starting at a revision, or a tombstone if deleted is set.
type version struct {
	rev     int64
	value   string
	deleted bool
}

func newKeyspace(in *groupOracle, id state.KeyspaceID, name string) *keyspace {
	here := &lifetime{deleted: never}
	k := &keyspace{
		id: id, name: name, rev: 1,
		events: map[int64]string{}, versions: map[string][]version{},
	}
	k.placement = &placement{keyspace: k, id: id, group: in, inGroup: here, inCatalog: here, leases: newLeases()}
	k.placements = []*placement{k.placement}
	return k
}

func (k *keyspace) String() string {
	if k.id == state.DefaultKeyspace {
		return ""
	}
	if !k.group.isFirst() {
		return fmt.Sprintf(" in %s (%d, group %d)", k.name, k.placement.id, k.group.id)
	}
	return fmt.Sprintf(" in %s (%d)", k.name, k.placement.id)
}

// acked returns the highest revision in any response under the keyspace's name, and the highest term in any
// response from this keyspace. Terms do not carry over, because another keyspace with the same name is a
// different cluster to its clients.
func (k *keyspace) acked() (rev int64, term uint64) {
	term = k.ackedTerm
	for ; k != nil; k = k.former {
		rev = max(rev, k.ackedRev)
	}
	return rev, term
}

// skipToRev records that the keyspace continues at rev after a gap.
func (k *keyspace) skipToRev(rev int64) {
	k.rev, k.revGaps = rev, append(k.revGaps, rev)
}

// checkRejection checks that a command was rejected if and only if its keyspace was unusable, frozen or full.
func (w *world) checkRejection(o *op, reply raftgroup.ProposalReply) (refused bool) {
	err := reply.CommandResult.Err
	missing, noSpace, moving := errors.Is(err, state.ErrKeyspaceNotFound), errors.Is(err, state.ErrNoSpace),
		errors.Is(err, state.ErrKeyspaceMoving)
	if usable, sure := o.placement.inGroup.usable(reply.Index); sure && missing == usable {
		w.failf("%s on member %d gives %v at index %d; the keyspace is opened at %d and deleted at %d",
			o, o.process.m.id, err, reply.Index, o.placement.inGroup.opened, o.placement.inGroup.deleted)
	}
	if frozen, sure := o.placement.frozen.at(reply.Index); sure && !missing && moving != frozen {
		w.failf("%s on member %d gives %v at index %d; is the keyspace frozen: %v", o, o.process.m.id, err, reply.Index, frozen)
	}
	if full, sure := o.placement.noSpace.at(reply.Index); sure && !missing && !moving && noSpace != (full && o.needsSpace) {
		w.failf("%s on member %d gives %v at index %d; is the keyspace full: %v", o, o.process.m.id, err, reply.Index, full)
	}
	return missing || noSpace || moving
}

// recordPublished records published events, and checks that all members publish the same ones.
func (p *placement) recordPublished(g *groupDriver, revisions []state.RevisionEvents) {
	k := p.keyspace
	for _, rev := range revisions {
		var text strings.Builder
		for _, ev := range rev.Events {
			text.WriteString(formatEvent(ev))
		}
		was, ok := k.events[rev.Rev]
		switch {
		case ok && was != text.String():
			g.r.w.failf("member %s publishes other events at revision %d%s:\n%s\nnot\n%s", g, rev.Rev, k, &text, was)
		case ok:
			continue
		case rev.Rev != k.rev+1:
			g.r.w.failf("member %s publishes revision %d after %d%s", g, rev.Rev, k.rev, k)
		}
		k.rev, k.events[rev.Rev] = rev.Rev, text.String()
		for _, ev := range rev.Events {
			k.recordEvent(g.r.w, rev.Rev, ev)
			if id, ok := leaseOf(string(ev.Kv.Key)); ok && ev.Type == mvccpb.Event_DELETE {
				g.oracle.leasesWithDeletes = append(g.oracle.leasesWithDeletes, placementLease{p, id})
			}
		}
	}
}

func formatEvent(ev *mvccpb.Event) string {
	kv := ev.Kv
	return fmt.Sprintf("%s %s=%q create %d mod %d version %d lease %x\n", ev.Type, kv.Key, kv.Value, kv.CreateRevision,
		kv.ModRevision, kv.Version, kv.Lease)
}

// recordEvent records an event. Clients never put the same value twice in any keyspace, so a repeated value
// means that a write was applied twice.
func (k *keyspace) recordEvent(w *world, rev int64, ev *mvccpb.Event) {
	key, t := string(ev.Kv.Key), &w.oracle
	gone := ev.Type == mvccpb.Event_DELETE
	if _, leased := leaseOf(key); !leased && !gone && t.values[string(ev.Kv.Value)] != 0 {
		w.failf("revision %d%s puts %s = %q a second time", rev, k, key, ev.Kv.Value)
	}
	k.allEvents = append(k.allEvents, ev)
	k.versions[key] = append(k.versions[key], version{rev: rev, value: string(ev.Kv.Value), deleted: gone})
	if !gone {
		t.values[string(ev.Kv.Value)] = w.nextTimestamp()
	}
}

// valueAt returns the value of a key at a revision, or "" if the key did not exist.
func (k *keyspace) valueAt(key string, rev int64) string {
	for _, v := range slices.Backward(k.versions[key]) {
		switch {
		case v.rev > rev:
		case v.deleted:
			return ""
		default:
			return v.value
		}
	}
	return ""
}
