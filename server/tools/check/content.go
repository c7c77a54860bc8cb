package check

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// Content summarizes the data in a keyspace.
type Content struct {
	Revision        int64 `json:"revision"`
	CompactRevision int64 `json:"compactRevision"`
	KeyCount        int64 `json:"keys"`
	LeaseCount      int   `json:"leases"`
	AuthEnabled     bool  `json:"authEnabled"`
	UserCount       int   `json:"users"`
	RoleCount       int   `json:"roles"`

	// KVHash is the result of HashKV at HashRevision.
	KVHash       uint32 `json:"hash"`
	HashRevision int64  `json:"hashRevision"`
}

// KeyspaceReport describes a keyspace other than the default one.
type KeyspaceReport struct {
	Name string `json:"name"`
	ID   uint32 `json:"id"`
	// GroupID is the Raft group that stores the keyspace, or 0 for the first group.
	GroupID uint32 `json:"group,omitempty"`
	// ImportInProgress is true if data is still being imported into the keyspace. The embedded Content is
	// then empty.
	ImportInProgress bool `json:"importing"`
	Content
}

// checkKeyspaces reads the data of all keyspaces in m's Raft group, except the default keyspace, and returns
// a report for each. firstGroup is the state machine of the first Raft group, which records the deleted
// keyspaces.
func checkKeyspaces(firstGroup, m *state.Machine) (all []KeyspaceReport, err error) {
	for _, k := range m.Keyspaces() {
		if i := k.Info(); i.Group != 0 || i.Stage().IsDuplicate() || firstGroup.IsPermanentlyDeleted(i.ID) ||
			firstGroup.SoftDeletedKeyspaceByID(i.ID) != nil {
			continue // The keyspace is stored in another Raft group, or this copy is left over from a move.
		}
		c := KeyspaceReport{Name: k.Info().Name, ID: uint32(k.ID()), ImportInProgress: !k.IsServable()}
		if m.Group() != state.FirstGroup {
			c.GroupID = uint32(m.Group())
		}
		if k.IsServable() {
			if c.Content, err = ReadKeyspaceContent(k, 0); err != nil {
				return nil, fmt.Errorf("keyspace %q: %w", c.Name, err)
			}
		}
		all = append(all, c)
	}
	// Soft-deleted keyspaces are left out of the report, but their data is verified, because they can still
	// be undeleted.
	for _, k := range m.SoftDeletedKeyspaces() {
		if !k.HasKeyStore() {
			continue
		}
		if _, err := ReadKeyspaceContent(k, 0); err != nil {
			return nil, fmt.Errorf("deleted keyspace %q: %w", k.Info().Name, err)
		}
	}
	return all, nil
}

// ReadKeyspaceContent reads all keys and uncompacted revisions of a keyspace, to verify that they are
// readable, and returns a summary. rev is the revision to hash; 0 means the latest.
func ReadKeyspaceContent(k *state.Keyspace, rev int64) (c Content, err error) {
	kv := k.KV()
	users := k.Auth()
	c.Revision = kv.Rev()
	c.CompactRevision = kv.CompactRev()
	c.LeaseCount = k.Leases().Len()
	c.AuthEnabled = users.Enabled()
	c.UserCount = len(users.UserNames())
	c.RoleCount = len(users.RoleNames())
	if c.KeyCount, err = readAllKeyValues(kv); err != nil {
		return c, fmt.Errorf("read the keys: %w", err)
	}
	if err := readAllRevisions(kv); err != nil {
		return c, fmt.Errorf("read the history of revisions: %w", err)
	}
	c.HashRevision = c.Revision
	if rev != 0 {
		c.HashRevision = rev
	}
	c.KVHash, _, _, err = kv.HashKV(rev)
	if errors.Is(err, mvcc.ErrCompacted) || errors.Is(err, mvcc.ErrFutureRev) {
		return c, exit.Errorf(exit.InvalidUsage, "cannot hash revision %d: this member has revisions %d to %d", rev,
			max(c.CompactRevision, 1), c.Revision)
	}
	return c, err
}

// maxReadBatchKeys and maxReadBatchBytes limit the size of a single read.
const (
	maxReadBatchKeys  = 1000
	maxReadBatchBytes = 4 << 20
)

// readAllKeyValues reads all key-value pairs at the latest revision and returns their number.
func readAllKeyValues(kv *mvcc.Store) (n int64, err error) {
	for from := []byte{0}; ; {
		result, err := kv.Range(from, []byte{0}, mvcc.RangeOptions{Limit: maxReadBatchKeys})
		if err != nil {
			return n, err
		}
		read := int64(len(result.KVs))
		n += read
		if result.Count <= read {
			return n, nil
		}
		from = append(bytes.Clone(result.KVs[read-1].Key), 0)
	}
}

// readAllRevisions reads all revisions that have not been compacted.
func readAllRevisions(kv *mvcc.Store) (err error) {
	for from := max(kv.CompactRev(), 1); from <= kv.Rev(); {
		from, err = kv.History(from, kv.Rev(), maxReadBatchBytes, mvcc.NoRevisionSizeLimit,
			mvcc.HistoryFilter{NeedsPrevKV: mvcc.PrevKVForAllKeys}, func(int64, []*mvccpb.Event) error { return nil })
		if err != nil {
			return err
		}
	}
	return nil
}
