package replication_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// forwardTimeout limits a write that need not succeed.
const forwardTimeout = 50 * time.Millisecond

// place is one cluster's copy of a keyspace.
type place struct {
	cluster  *cluster
	keyspace string
}

// writeSets holds a set of write IDs for each place.
type writeSets map[place]map[string]bool

func (s writeSets) add(p place, ids ...string) {
	if s[p] == nil {
		s[p] = map[string]bool{}
	}
	for _, id := range ids {
		s[p][id] = true
	}
}

// world holds the clusters, and what their administrator and their clients know about them.
type world struct {
	t    *testing.T
	rand *rand.Rand
	logf func(format string, args ...any)
	// other is the cluster that tenants move to and from.
	primary, standby, other *cluster
	// usesDefault is false if only tenants are written to, so that the default keyspace stays at revision 1.
	usesDefault bool
	// backup is nil, or was taken since the primary became the primary.
	backup *backup

	writes []string
	// timedOut lists the writes whose client gave up. They may still be applied at any time.
	timedOut []string
	// required holds the writes that a place has acknowledged, or was seen to have. It may lose only those in
	// expendable, which the administrator has deleted or discarded since the standby last caught up.
	required, expendable writeSets
	// elsewhere holds the tenants whose writable copy is on the other cluster.
	elsewhere map[string]bool
	// mayDiverge is set if the primary has lost data since the standby was started.
	mayDiverge bool
}

// newWorld starts a primary with one tenant, and its standby.
func newWorld(t *testing.T, seed uint64, logf func(string, ...any), memberLogger *slog.Logger) *world {
	w := &world{
		t: t, rand: rand.New(rand.NewPCG(seed, 0)), logf: logf, usesDefault: seed%2 == 0,
		primary: newCluster(t, "east", memberLogger), standby: newCluster(t, "west", memberLogger),
		other:    newCluster(t, "other", memberLogger),
		required: writeSets{}, expendable: writeSets{}, elsewhere: map[string]bool{},
	}
	w.createTenant()
	w.backup = w.primary.backUp()
	w.startStandby(false)
	return w
}

// owner returns the only cluster that may apply writes to a keyspace.
func (w *world) owner(keyspace string) *cluster {
	if w.elsewhere[keyspace] {
		return w.other
	}
	return w.primary
}

// tryWrite sends a write to a cluster, and returns its ID if it was acknowledged.
func (w *world) tryWrite(c *cluster, keyspace string, timeout time.Duration) (acknowledged []string, err error) {
	id := fmt.Sprint("w", len(w.writes))
	w.writes = append(w.writes, id)
	ctx, cancel := context.WithTimeout(c.ctx(keyspace), timeout)
	defer cancel()
	ok, err := c.appendWrite(ctx, keyspace, id, w.rand.IntN(2) == 0)
	if ok {
		w.logf("  %s acknowledges %s in %s", c, id, keyspace)
		acknowledged = []string{id}
		w.required.add(place{c, keyspace}, id)
	} else if ctx.Err() != nil || status.Code(err) == codes.DeadlineExceeded {
		w.timedOut = append(w.timedOut, id)
	}
	return acknowledged, err
}

// write sends a write to a cluster. The owner must accept it. Any other cluster must reject it or forward it to the
// owner, or else the keyspace is writable in two places.
func (w *world) write(c *cluster, keyspace string) {
	w.t.Helper()
	owner := w.owner(keyspace)
	if c == owner {
		_, err := w.tryWrite(c, keyspace, patience)
		c.must(err)
	} else if ids, _ := w.tryWrite(c, keyspace, forwardTimeout); len(ids) > 0 {
		owner.start()
		if has, _ := owner.read(keyspace); has.parents[ids[0]] == "" {
			w.t.Fatalf("keyspace %s is writable on %s: its owner %s lacks %s", keyspace, c, owner, ids[0])
		}
		w.required.add(place{owner, keyspace}, ids...)
	}
}

// writeAll writes to each keyspace of a cluster.
func (w *world) writeAll(c *cluster) {
	w.t.Helper()
	for _, keyspace := range w.usedKeyspaces(c) {
		w.write(c, keyspace)
	}
}

func (w *world) usedKeyspaces(c *cluster) []string {
	if w.usesDefault {
		return c.allKeyspaces()
	}
	return c.tenants()
}

// forget records that the administrator has destroyed a cluster's copies of keyspaces.
func (w *world) forget(c *cluster, keyspaces ...string) {
	for _, keyspace := range keyspaces {
		delete(w.required, place{c, keyspace})
	}
}

// abandon records that the administrator deletes or replaces a tenant on the primary. The standby may drop the
// writes that the primary has or may still get, but none that only the standby has.
func (w *world) abandon(tenant string) {
	has, err := w.primary.read(tenant)
	w.primary.must(err)
	w.expendable.add(place{w.standby, tenant}, slices.Collect(maps.Keys(has.parents))...)
	w.expendable.add(place{w.standby, tenant}, w.timedOut...)
	w.forget(w.primary, tenant)
}

// checkData verifies that each readable keyspace has one history, and has lost no write.
func (w *world) checkData() {
	w.t.Helper()
	for _, c := range []*cluster{w.primary, w.standby, w.other} {
		if !c.isRunning() {
			continue
		}
		existing := c.allKeyspaces()
		for _, keyspace := range keyspaceNames {
			var history []string
			if slices.Contains(existing, keyspace) {
				has, err := c.read(keyspace)
				if err != nil {
					continue // settle fails if the keyspace stays unreadable
				}
				if history, err = has.history(); err != nil {
					w.t.Fatalf("keyspace %s on %s: %v", keyspace, c, err)
				}
			}
			p := place{c, keyspace}
			for id := range w.required[p] {
				if !slices.Contains(history, id) && !w.expendable[p][id] {
					w.t.Fatalf("keyspace %s on %s has lost %s; it has %v", keyspace, c, id, history)
				}
			}
			delete(w.required, p)
			w.required.add(p, history...)
		}
	}
}

func (w *world) heal() {
	for _, c := range []*cluster{w.primary, w.standby} {
		c.start()
		c.relay.heal()
	}
}

// settle heals all faults, and waits until each keyspace of either side has caught up, or the standby's status says
// why it cannot.
func (w *world) settle() {
	w.t.Helper()
	w.heal()
	eventually(w.t, func() error {
		w.checkData()
		status, theirs, ours := w.standby.status(), w.primary.allKeyspaces(), w.standby.allKeyspaces()
		var errs []error
		for _, keyspace := range keyspaceNames {
			r, isCopied := status[keyspace], slices.Contains(ours, keyspace)
			switch {
			case isCopied && r.GetSource() == nil:
				errs = append(errs, fmt.Errorf("the standby's status does not list %s as a replica: %v", keyspace, r))
			case w.mayDiverge && (hasStopped(r) || hasStopped(status[defaultKeyspace])):
			case isCopied || slices.Contains(theirs, keyspace):
				if err := w.checkCaughtUp(keyspace, r); err != nil {
					errs = append(errs, fmt.Errorf("keyspace %s: %w; its status is {%v}", keyspace, err, r))
				}
			}
		}
		if len(errs) == 0 && !slices.ContainsFunc(slices.Collect(maps.Values(status)), hasStopped) {
			w.checkData()
			clear(w.expendable)
		}
		return errors.Join(errs...)
	})
}

// hasStopped reports whether a replica says that it cannot follow its source without a discard.
func hasStopped(r *metastorepb.Replica) bool {
	return r.GetDiverged() && r.Error != "" || strings.Contains(r.GetError(), "different cluster")
}

func (w *world) checkCaughtUp(keyspace string, r *metastorepb.Replica) error {
	theirs, err1 := w.primary.read(keyspace)
	ours, err2 := w.standby.read(keyspace)
	switch err := errors.Join(err1, err2); {
	case err != nil:
		return err
	case r.GetPhase() != metastorepb.ReplicaPhase_REPLICA_FOLLOWING || r.Error != "":
		return errors.New("it is not following")
	case ours.revision != theirs.revision || ours.head != theirs.head:
		return fmt.Errorf("the standby has %s at revision %d, and the primary %s at revision %d",
			ours.head, ours.revision, theirs.head, theirs.revision)
	case r.Fenced != w.elsewhere[keyspace] || w.primary.status()[keyspace].GetFenced() != r.Fenced:
		return fmt.Errorf("both sides must report fenced=%t", w.elsewhere[keyspace])
	}
	return nil
}
