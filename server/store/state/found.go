package state

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// First is the entry of the log that stands for the first state of a cluster.
var First = mvcc.Applied{Index: 1, Term: 1}

// Found is Machine.Bootstrap for an engine that no machine is open on, and which
// was filled with rows up to a revision.
func Found(e engine.Engine, g GroupID, rev int64, clusterID uint64, members []Member) error {
	_, err := found(e, g, rev, clusterID, members)
	return err
}

func found(e engine.Engine, g GroupID, rev int64, clusterID uint64, members []Member) (*cluster, error) {
	c, b, prefix := &cluster{id: clusterID}, engine.NewBatch(), g.Prefix()
	putClusterID(b, prefix, clusterID)
	for _, member := range members {
		if _, found := c.find(member.ID); found {
			return nil, fmt.Errorf("bootstrap with member %x twice: %w", member.ID, ErrIDExists)
		}
		c = c.withMember(member.Clone())
		putMember(b, prefix, member)
	}
	putApplied(b, prefix, First.Index, First.Term, rev)
	if err := e.Apply(b); err != nil {
		return nil, fmt.Errorf("write first state: %w", err)
	}
	if err := e.Flush(); err != nil {
		return nil, fmt.Errorf("flush first state: %w", err)
	}
	return c, nil
}

// RestoredKeyspace is a keyspace of a new cluster whose rows come from a snapshot.
type RestoredKeyspace struct {
	KeyspaceInfo
	// Rev is the newest revision of its rows.
	Rev int64
}

// restoredIDGap is more than the IDs that a cluster gives between a backup and its restore. Tokens of those
// keyspaces must not be valid for newer ones.
const restoredIDGap = 1 << 20

// FoundKeyspaces writes the catalogue for keyspaces whose rows an engine was filled with. The
// cluster begins at the newest level. Found follows, and makes all of it durable.
//
// lowestRev is not 0 if clients may know the cluster from before the restore. They may also know keyspaces
// that are not restored. So new keyspaces that begin empty begin after this revision, and all new ones get IDs far
// above the restored ones.
func FoundKeyspaces(e engine.Engine, g GroupID, all []RestoredKeyspace, lowestRev int64) error {
	b := engine.NewBatch()
	if lowestRev != 0 {
		putLowestRev(b, g.Prefix(), lowestRev)
	}
	// Without other keyspaces, the members agree on the feature level when they start, and it may be the first one.
	// Older versions refuse a row with the last ID at that level. So new keyspaces then get the IDs from the first one on.
	if len(all) > 0 {
		last, err := putRestored(b, g, all)
		if err != nil {
			return err
		}
		if lowestRev != 0 { // half of the IDs that are left stay for later, however often this happens
			last += min(restoredIDGap, (KeyspaceID(engine.LocalRows)-last)/2)
		}
		putKeyspaceLast(b, g.Prefix(), last)
		putLevel(b, g.Prefix(), NewestLevel)
	}
	if err := e.Apply(b); err != nil {
		return fmt.Errorf("write the catalogue of keyspaces: %w", err)
	}
	return nil
}

// putRestored stages the rows of restored keyspaces, and returns the highest ID.
func putRestored(b *engine.Batch, g GroupID, all []RestoredKeyspace) (last KeyspaceID, err error) {
	sorted := slices.SortedFunc(slices.Values(all), func(a, b RestoredKeyspace) int { return cmp.Compare(a.ID, b.ID) })
	names := map[string]bool{}
	last = KeyspaceID(engine.FirstKeyspace) - 1
	for _, k := range sorted {
		if err := CheckKeyspaceName(k.Name); err != nil {
			return 0, err
		}
		if k.ID <= last || k.ID >= KeyspaceID(engine.LocalRows) || names[k.Name] {
			return 0, fmt.Errorf("restore the keyspace %q with the ID %d: %w", k.Name, k.ID, ErrKeyspaceExists)
		}
		last, names[k.Name] = k.ID, true
		putKeyspace(b, g.Prefix(), &k.KeyspaceInfo)
		putApplied(b, prefixOf(g, k.ID), First.Index, First.Term, k.Rev)
	}
	return last, nil
}

// rowLowestRev is a row in engine.Meta with the lowest revision of new keyspaces: a version (1 B) and the revision
// (8 B). A cluster of any level may have it, because versions that do not know it ignore it. So no command may
// depend on it when it is applied.
const rowLowestRev = "restored/revision"

func putLowestRev(b *engine.Batch, prefix engine.Prefix, rev int64) {
	b.Put(engine.Meta, prefix.Key([]byte(rowLowestRev)), binary.BigEndian.AppendUint64([]byte{rowVersion}, uint64(rev)))
}

// readLowestRev returns 0 if there is no such row.
func readLowestRev(r engine.Reader, prefix engine.Prefix) (rev int64, err error) {
	v, ok, err := r.Get(engine.Meta, prefix.Key([]byte(rowLowestRev)))
	if err != nil || !ok {
		return 0, err
	}
	d := decoder{b: v}
	d.version(rowVersion)
	rev = int64(d.uint64())
	if err := d.end(); err != nil {
		return 0, fmt.Errorf("row %q: %w: %w", rowLowestRev, err, engine.ErrCorrupt)
	}
	return rev, nil
}

// Beside wraps an engine that has rows already. Engines load rows in bulk only while they are
// empty, so Load applies them in batches here.
func Beside(e engine.Engine) engine.Engine { return beside{e} }

type beside struct{ engine.Engine }

func (e beside) Load(s engine.Space, parts ...engine.Part) error {
	return engine.LoadInBatches(e.Engine, s, parts...)
}
