package state

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// BootstrapEntry is the Raft log position that represents the initial state of a cluster.
var BootstrapEntry = mvcc.AppliedEntryID{Index: 1, Term: 1}

// BootstrapEngine is like Machine.Bootstrap for an engine without an open Machine, into which rows up to
// revision rev have been loaded.
func BootstrapEngine(e engine.Engine, g GroupID, rev int64, clusterID uint64, members []Member) error {
	_, err := writeInitialState(e, g, rev, clusterID, members)
	return err
}

func writeInitialState(e engine.Engine, g GroupID, rev int64, clusterID uint64, members []Member) (*cluster, error) {
	c := &cluster{id: clusterID}
	b := engine.NewBatch()
	prefix := g.Prefix()
	putClusterID(b, prefix, clusterID)
	for _, member := range members {
		if _, found := c.findMemberIndex(member.ID); found {
			return nil, fmt.Errorf("bootstrap: member %x is listed twice: %w", member.ID, ErrMemberIDExists)
		}
		c = c.withMember(member.Clone())
		putMember(b, prefix, member)
	}
	putAppliedIndex(b, prefix, BootstrapEntry.Index, BootstrapEntry.Term, rev)
	if err := e.Apply(b); err != nil {
		return nil, fmt.Errorf("write initial state: %w", err)
	}
	if err := e.Flush(); err != nil {
		return nil, fmt.Errorf("flush initial state: %w", err)
	}
	return c, nil
}

// BootstrapFeatureLevel makes a new cluster start at a feature level that its restored rows require. The caller
// must then call BootstrapEngine, which makes the level durable.
func BootstrapFeatureLevel(e engine.Engine, g GroupID, l FeatureLevel) error {
	b := engine.NewBatch()
	putFeatureLevel(b, g.Prefix(), l)
	if err := e.Apply(b); err != nil {
		return fmt.Errorf("write the feature level: %w", err)
	}
	return nil
}

// RestoredKeyspace is a keyspace of a new cluster that is restored from a snapshot.
type RestoredKeyspace struct {
	KeyspaceInfo
	// Rev is the latest revision of the restored rows.
	Rev int64
}

// keyspaceIDGapAfterRestore is the number of keyspace IDs that a restored cluster skips. The original cluster
// may have allocated more IDs after the backup, and reusing one would make the auth tokens of that lost
// keyspace valid for a new keyspace. The gap exceeds any plausible number of such IDs.
const keyspaceIDGapAfterRestore = 1 << 20

// BootstrapKeyspaces writes the catalog for keyspaces whose rows have been loaded into the engine. If there
// are any, the cluster starts at the highest RestoredFeatureLevel of their settings. The caller must then call
// BootstrapEngine, which makes everything durable.
//
// lowestRev is nonzero if clients may have used the cluster before the restore, possibly with keyspaces that
// are not in the backup. The revisions of new empty keyspaces then start above lowestRev, and all new
// keyspaces get IDs far above the restored ones.
func BootstrapKeyspaces(e engine.Engine, g GroupID, all []RestoredKeyspace, lowestRev int64) error {
	b := engine.NewBatch()
	if lowestRev != 0 {
		putPreRestoreMaxRev(b, g.Prefix(), lowestRev)
	}
	// Store the highest allocated keyspace ID only if the backup has keyspaces. A cluster without keyspaces
	// may start at FeatureLevelInitial and run older versions, which reject that row. If the row is absent,
	// ID allocation starts from the first ID.
	if len(all) > 0 {
		last, err := putRestoredKeyspaces(b, g, all)
		if err != nil {
			return err
		}
		if lowestRev != 0 {
			// Skip at most half of the remaining keyspace IDs, so that repeated restores cannot exhaust them.
			last += min(keyspaceIDGapAfterRestore, (KeyspaceID(engine.UnreplicatedRowsPrefix)-last)/2)
		}
		putLastKeyspaceID(b, g.Prefix(), last)
		var level FeatureLevel
		for _, k := range all {
			level = max(level, k.Settings.RestoredFeatureLevel())
		}
		putFeatureLevel(b, g.Prefix(), level)
	}
	if err := e.Apply(b); err != nil {
		return fmt.Errorf("write the keyspace catalog: %w", err)
	}
	return nil
}

// RestoredFeatureLevel returns the feature level at which a cluster is bootstrapped if it is restored with a keyspace
// that has these settings. It is no higher than necessary, so that the cluster can run version 0.3.0 if possible.
func (s KeyspaceSettings) RestoredFeatureLevel() FeatureLevel {
	if s.QuotaProtection != 0 {
		return FeatureLevelExtendedSettings
	}
	return FeatureLevelReplicas
}

// putRestoredKeyspaces adds the catalog entry and the applied index of each restored keyspace to b, and
// returns the highest keyspace ID.
func putRestoredKeyspaces(b *engine.Batch, g GroupID, all []RestoredKeyspace) (last KeyspaceID, err error) {
	sorted := slices.SortedFunc(slices.Values(all), func(a, b RestoredKeyspace) int { return cmp.Compare(a.ID, b.ID) })
	names := map[string]bool{}
	last = KeyspaceID(engine.FirstKeyspacePrefix) - 1
	for _, k := range sorted {
		if err := CheckKeyspaceName(k.Name); err != nil {
			return 0, err
		}
		if k.ID <= last || k.ID >= KeyspaceID(engine.UnreplicatedRowsPrefix) || names[k.Name] {
			return 0, fmt.Errorf("restore keyspace %q with ID %d: %w", k.Name, k.ID, ErrKeyspaceExists)
		}
		last = k.ID
		names[k.Name] = true
		putKeyspaceInfo(b, g.Prefix(), &k.KeyspaceInfo)
		putAppliedIndex(b, keyspaceRowPrefix(g, k.ID), BootstrapEntry.Index, BootstrapEntry.Term, k.Rev)
	}
	return last, nil
}

// preRestoreMaxRevRowName is the key of the metadata row that stores the highest revision that clients may
// have seen before the cluster was restored from a backup, or a new cluster was forced. New keyspaces start at a
// higher revision.
//
// The value is a format version (1 B) and the revision (8 B). Older versions ignore the row, so it may exist
// at any feature level, but the result of a command must not depend on it.
const preRestoreMaxRevRowName = "restored/revision"

func putPreRestoreMaxRev(b *engine.Batch, prefix engine.KeyPrefix, rev int64) {
	b.Put(engine.MetaSpace, prefix.NewKey([]byte(preRestoreMaxRevRowName)),
		binary.BigEndian.AppendUint64([]byte{rowFormatVersion}, uint64(rev)))
}

// readPreRestoreMaxRev returns the revision stored in the row preRestoreMaxRevRowName, or 0 if the row does
// not exist.
func readPreRestoreMaxRev(r engine.Reader, prefix engine.KeyPrefix) (rev int64, err error) {
	v, ok, err := r.Get(engine.MetaSpace, prefix.NewKey([]byte(preRestoreMaxRevRowName)))
	if err != nil || !ok {
		return 0, err
	}
	d := decoder{remaining: v}
	d.expectVersion(rowFormatVersion)
	rev = int64(d.readUint64())
	if err := d.checkFullyRead(); err != nil {
		return 0, fmt.Errorf("row %q: %w: %w", preRestoreMaxRevRowName, err, engine.ErrCorrupt)
	}
	return rev, nil
}

// WithBatchedLoad wraps an engine that already holds rows. Engines can bulk-load only while they are empty,
// so the wrapper's BulkLoad writes ordinary batches instead.
func WithBatchedLoad(e engine.Engine) engine.Engine { return batchedLoadEngine{e} }

type batchedLoadEngine struct{ engine.Engine }

func (e batchedLoadEngine) BulkLoad(s engine.Space, parts ...engine.LoadPartition) error {
	return engine.LoadInBatches(e.Engine, s, parts...)
}
