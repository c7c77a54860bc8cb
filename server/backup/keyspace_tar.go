package backup

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"filippo.io/age"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/store/state"
)

// The non-default keyspaces of a backup are stored in one tar file. Each keyspace has two entries, in this
// order:
//
//	KEYSPACE/keyspace.json   a keyspaceTarEntry in JSON
//	KEYSPACE/snapshot.db     its snapshot, in the format that "metastore keyspace import" accepts
const (
	keyspaceInfoFile     = "keyspace.json"
	maxKeyspaceInfoBytes = 16 << 20
	// tarOverheadBytes is an upper bound for the size of the tar headers of one keyspace's two files.
	tarOverheadBytes = 8 << 10
)

// keyspaceTarEntry describes a keyspace in the tar file.
type keyspaceTarEntry struct {
	Name                 string `json:"name"`
	ID                   uint32 `json:"id"`
	QuotaBytes           int64  `json:"quotaBytes"`
	MaxRequestsPerSecond int64  `json:"requestsPerSecond"`
	MaxWatchers          int64  `json:"watchers"`
	// ClientCA is a PEM-encoded CA bundle.
	ClientCA                string `json:"clientCA"`
	HistoryRetentionSeconds int64  `json:"historySeconds,omitempty"`
	QuotaProtection         int64  `json:"quotaProtection,omitempty"`
	Revision                int64  `json:"revision"`
	CompactRevision         int64  `json:"compactRevision"`

	// snapshotPath is the local path of the extracted snapshot, or empty if it was not extracted.
	snapshotPath string
}

// writeToTar appends the keyspace's description and snapshot to a tar file.
func (k *keyspaceTarEntry) writeToTar(tw *tar.Writer, snapshot *snapshotStream) error {
	b, err := json.Marshal(k)
	if err == nil {
		err = tw.WriteHeader(&tar.Header{Name: k.Name + "/" + keyspaceInfoFile, Mode: 0o600, Size: int64(len(b))})
	}
	if err == nil {
		_, err = tw.Write(b)
	}
	if err == nil {
		err = tw.WriteHeader(&tar.Header{Name: k.Name + "/" + snapshotFile, Mode: 0o600, Size: snapshot.sizeBytes})
	}
	if err == nil {
		_, err = io.Copy(tw, snapshot)
	}
	return err
}

// extractKeyspaces extracts all non-default keyspaces of a backup into a new directory.
func extractKeyspaces(
	ctx context.Context, s destination.Store, m *Manifest, keys []age.Identity, dir string,
) (all []keyspaceTarEntry, err error) {
	return extractSelectedKeyspaces(ctx, s, m, keys, dir, func(string) bool { return true })
}

// extractSelectedKeyspaces reads and verifies all non-default keyspaces of a backup, and extracts those for
// which wanted returns true.
func extractSelectedKeyspaces(
	ctx context.Context, s destination.Store, m *Manifest, keys []age.Identity, dir string, wanted func(name string) bool,
) (all []keyspaceTarEntry, err error) {
	if m.KeyspacesTar.KeyspaceCount == 0 {
		return nil, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, failure.WrapLocalIOError("create directory", err)
	}
	err = streamObject(ctx, s, m, m.keyspacesObject(), keys, func(archive io.Reader) (err error) {
		all, err = extractKeyspacesTar(archive, dir, wanted)
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(all) != m.KeyspacesTar.KeyspaceCount {
		return nil, failure.Errorf(failure.Corrupt, "%s contains %d keyspaces, but the manifest lists %d",
			m.keyspacesObject().name, len(all), m.KeyspacesTar.KeyspaceCount)
	}
	return all, nil
}

// extractKeyspacesTar returns all keyspaces in a tar file, and writes the snapshots of the wanted ones to files in
// dir.
func extractKeyspacesTar(r io.Reader, dir string, wanted func(name string) bool) (all []keyspaceTarEntry, err error) {
	err = forEachKeyspaceInTar(r, func(k keyspaceTarEntry, snapshot io.Reader) error {
		if !wanted(k.Name) {
			all = append(all, k)
			return nil
		}
		k.snapshotPath = filepath.Join(dir, k.Name+".db")
		f, err := os.OpenFile(k.snapshotPath, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return failure.WrapLocalIOError("create file", err)
		}
		_, err = io.Copy(f, snapshot)
		if err := errors.Join(err, f.Close()); err != nil {
			return failure.WrapLocalIOError("write the snapshot of keyspace "+k.Name, err)
		}
		all = append(all, k)
		return nil
	})
	return all, err
}

// forEachKeyspaceInTar calls fn for each keyspace in a tar file. fn need not read the snapshot.
func forEachKeyspaceInTar(r io.Reader, fn func(k keyspaceTarEntry, snapshot io.Reader) error) error {
	for archive := tar.NewReader(r); ; {
		var k keyspaceTarEntry
		switch _, err := archive.Next(); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return corruptTarError(err)
		}
		if err := json.NewDecoder(io.LimitReader(archive, maxKeyspaceInfoBytes)).Decode(&k); err != nil {
			return corruptTarError(err)
		}
		if err := state.CheckKeyspaceName(k.Name); err != nil {
			return corruptTarError(err)
		}
		if h, err := archive.Next(); err != nil || h.Name != k.Name+"/"+snapshotFile {
			return corruptTarError(fmt.Errorf("the snapshot of keyspace %s is missing: %w", k.Name, err))
		}
		if err := fn(k, archive); err != nil {
			return err
		}
	}
}

func corruptTarError(err error) error {
	return failure.Errorf(failure.Corrupt, "cannot read the keyspace archive: %w", err)
}

// toRestoredKeyspaces converts tar entries to the input of storage.Restore.
func toRestoredKeyspaces(all []keyspaceTarEntry) []storage.RestoredKeyspace {
	out := make([]storage.RestoredKeyspace, len(all))
	for i, k := range all {
		out[i] = storage.RestoredKeyspace{SnapshotPath: k.snapshotPath, Info: state.KeyspaceInfo{
			ID: state.KeyspaceID(k.ID), Name: k.Name,
			Settings: state.KeyspaceSettings{
				QuotaBytes: k.QuotaBytes, RequestsPerSecond: k.MaxRequestsPerSecond, MaxWatchers: k.MaxWatchers,
				ClientCA: []byte(k.ClientCA), HistoryRetentionSeconds: k.HistoryRetentionSeconds,
				QuotaProtection: k.QuotaProtection,
			},
		}}
	}
	return out
}
