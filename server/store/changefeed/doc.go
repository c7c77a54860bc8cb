// Package changefeed reads what happens to keyspaces, and puts their contents at any moment together again.
//
// A caller asks a member again and again for the changes after its positions. Read answers, from the
// rows of the revisions. So the member stores nothing for the caller, any member can answer, and it does not
// matter in which Raft group a keyspace is. Raft's log would have leases and users, too. But it is of use
// only with the whole state of a group, and one keyspace could not be restored alone.
//
// Changes alone restore nothing: a copy of all keys comes with them, a part in each answer. Each part has
// the keys as they are at that time, and later changes are applied on top of it. So once the last part has
// come, the caller has the exact contents, and the member never has to hold an old state.
//
// A Cursor follows the answers and makes the next request. Contents follows them with their rows, and
// writes snapshots. Package rpc calls Read; package backup stores the answers and replays them. The package
// starts no goroutine and reads no clock.
package changefeed

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/mvcc"
)

// DefaultName is the name of the default keyspace. A keyspace that is followed alone has it, too.
const DefaultName = "default"

// ErrDamaged is wrapped by errors about answers that no member gives.
var ErrDamaged = errors.New("the changes are damaged")

// appendRow appends a row to KeyspaceChanges.Rows.
func appendRow(rows []byte, rev int64, deleted bool, row []byte) []byte {
	head := uint64(rev) << 1
	if deleted {
		head |= 1
	}
	return append(binary.AppendUvarint(binary.AppendUvarint(rows, head), uint64(len(row))), row...)
}

// maxRowHead is the most that appendRow adds beside the row.
const maxRowHead = 2 * binary.MaxVarintLen64

// CheckRows returns an error unless all rows of an answer can be decoded.
func CheckRows(r *metastorepb.ChangesResponse) error {
	var kv mvccpb.KeyValue
	for _, k := range r.Keyspaces {
		if err := eachRow(k.Rows, func(_ int64, _ bool, row []byte) error { return decodeRow(row, &kv) }); err != nil {
			return err
		}
	}
	return nil
}

// decodeRow sets the key and the lease of kv, and maybe more.
func decodeRow(row []byte, kv *mvccpb.KeyValue) error {
	kv.Key, kv.Lease = nil, 0
	if err := mvcc.DecodeRow(row, kv); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

// eachRow calls fn for the rows of KeyspaceChanges.Rows.
func eachRow(rows []byte, fn func(rev int64, deleted bool, row []byte) error) error {
	for len(rows) > 0 {
		head, n := binary.Uvarint(rows)
		length, m := binary.Uvarint(rows[max(n, 0):])
		if n <= 0 || m <= 0 || length > uint64(len(rows)-n-m) {
			return fmt.Errorf("%w: a row is cut off", ErrDamaged)
		}
		rows = rows[n+m:]
		if err := fn(int64(head>>1), head&1 == 1, rows[:length]); err != nil {
			return err
		}
		rows = rows[length:]
	}
	return nil
}
