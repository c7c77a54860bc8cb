// Package changefeed reads the changes of keyspaces and reconstructs their contents at any revision.
//
// A client polls a member for the changes after its positions, and ReadChanges builds each response from the
// MVCC history. The member therefore stores no per-client state, any member can respond, and it does not
// matter which Raft group a keyspace is in. The Raft log would also contain leases and users, but it is
// useful only together with the whole state of a group, so a single keyspace could not be restored from it. A
// keyspace is identified by its origin: the ID that it was created with, which stays the same across moves
// and restores.
//
// Changes alone are not enough for a restore, so the responses also carry a base snapshot of all keys, one
// chunk at a time. Each chunk has the keys as of the response's revision, and later changes are applied on
// top. Once the last chunk has arrived, the client has the exact contents, and the member never has to retain
// an old state.
//
// A Cursor tracks the responses and builds the next request. A Replayer also retains their rows and produces
// snapshots. Package service calls ReadChanges; package backup stores the responses and replays them. This
// package starts no goroutines and does not read the clock.
package changefeed

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/mvcc"
)

// DefaultKeyspaceName is the name under which the change feed reports the default keyspace. A client that
// reads only a single keyspace sees it under this name too.
const DefaultKeyspaceName = "default"

// ErrCorrupt is wrapped by errors about change feed responses that are malformed or inconsistent with the
// earlier ones.
var ErrCorrupt = errors.New("the change feed data is corrupt")

// appendRow appends one changed row to rows in the encoding of KeyspaceChanges.Rows: the revision with a
// deletion flag, the row's length, and the row.
func appendRow(rows []byte, rev int64, deleted bool, row []byte) []byte {
	head := uint64(rev) << 1
	if deleted {
		head |= 1
	}
	return append(binary.AppendUvarint(binary.AppendUvarint(rows, head), uint64(len(row))), row...)
}

// maxRowHeaderBytes is the maximum overhead that appendRow adds to a row.
const maxRowHeaderBytes = 2 * binary.MaxVarintLen64

// ValidateResponseRows returns an error unless all rows of a response can be decoded.
func ValidateResponseRows(r *metastorepb.ChangesResponse) error {
	var kv mvccpb.KeyValue
	for _, k := range r.Keyspaces {
		if err := forEachRow(k.Rows, func(_ int64, _ bool, row []byte) error { return decodeRow(row, &kv) }); err != nil {
			return err
		}
	}
	return nil
}

// ForEachKeyValue calls fn for each row of one keyspace in a response. fn must not retain kv.
func ForEachKeyValue(c *metastorepb.KeyspaceChanges, fn func(rev int64, deleted bool, kv *mvccpb.KeyValue)) error {
	var kv mvccpb.KeyValue
	return forEachRow(c.GetRows(), func(rev int64, deleted bool, row []byte) error {
		kv.Value = nil
		if err := decodeRow(row, &kv); err != nil {
			return err
		}
		fn(rev, deleted, &kv)
		return nil
	})
}

// decodeRow decodes at least the key and the lease of a row into kv.
func decodeRow(row []byte, kv *mvccpb.KeyValue) error {
	kv.Key = nil
	kv.Lease = 0
	if err := mvcc.DecodeRow(row, kv); err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return nil
}

// forEachRow decodes the contents of a KeyspaceChanges.Rows field and calls fn for each row.
func forEachRow(rows []byte, fn func(rev int64, deleted bool, row []byte) error) error {
	for len(rows) > 0 {
		head, n := binary.Uvarint(rows)
		length, m := binary.Uvarint(rows[max(n, 0):])
		if n <= 0 || m <= 0 || length > uint64(len(rows)-n-m) {
			return fmt.Errorf("%w: a row is truncated", ErrCorrupt)
		}
		rows = rows[n+m:]
		if err := fn(int64(head>>1), head&1 == 1, rows[:length]); err != nil {
			return err
		}
		rows = rows[length:]
	}
	return nil
}
