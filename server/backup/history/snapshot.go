package history

import (
	"io"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/store/etcdsnap"
)

// Snapshot is one keyspace of a backup, which has the history since the last compaction before it.
type Snapshot struct {
	// Description is the value of Coverage.Source.
	Description               string
	ClusterID                 uint64
	CompactRevision, Revision int64
	// ScratchDir receives a copy of the snapshot if etcd has written it.
	ScratchDir string
}

// Scan reads the snapshot file from r, like Source.Scan. The caller verifies the file's checksum.
func (s Snapshot) Scan(r io.Reader, q Query, v Visitor) (Coverage, error) {
	w, err := newRevisionWindow(newTracker(q, v, s.Description), s.CompactRevision, s.Revision)
	if err != nil {
		return Coverage{}, err
	}
	w.coverage.ClusterID = s.ClusterID
	w.coverage.IsBackup = true
	var readBytes, reportedBytes int
	err = etcdsnap.ScanRevisions(r, s.ScratchDir, func(revision int64, deleted bool, kv *mvccpb.KeyValue) {
		if readBytes += len(kv.Key) + len(kv.Value); readBytes-reportedBytes > 1<<20 {
			reportedBytes = readBytes
			q.Report("read %d MiB of the backup", readBytes>>20)
		}
		if q.Selects(kv.Key) {
			w.add(q.newVersion(kv, revision, deleted))
		}
	})
	if err != nil {
		return Coverage{}, failure.WrapSnapshotFileError(err)
	}
	return w.close(), nil
}
