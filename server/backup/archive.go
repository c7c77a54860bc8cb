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
//	KEYSPACE/keyspace.json   a keyspaceEntry
//	KEYSPACE/snapshot.db     its snapshot, in the format that "metastore keyspace import" accepts
const (
	infoFile     = "keyspace.json"
	maxInfoBytes = 16 << 20
	// tarOverheadBytes is an upper bound for the tar headers of both entries.
	tarBytes = 8 << 10
)

// keyspaceEntry describes a keyspace in the tar file.
type keyspace struct {
	Name              string `json:"name"`
	ID                uint32 `json:"id"`
	QuotaBytes        int64  `json:"quotaBytes"`
	RequestsPerSecond int64  `json:"requestsPerSecond"`
	Watchers          int64  `json:"watchers"`
	// ClientCA is a PEM-encoded CA bundle.
	ClientCA        string `json:"clientCA"`
	HistorySeconds  int64  `json:"historySeconds,omitempty"`
	Revision        int64  `json:"revision"`
	CompactRevision int64  `json:"compactRevision"`

	// file is the local path of the extracted snapshot, or empty if it was not extracted.
	file string
}

// writeTo appends the keyspace's description and snapshot to a tar file.
func (k *keyspace) pack(to *tar.Writer, snapshot *incoming) error {
	b, err := json.Marshal(k)
	if err == nil {
		err = to.WriteHeader(&tar.Header{Name: k.Name + "/" + infoFile, Mode: 0o600, Size: int64(len(b))})
	}
	if err == nil {
		_, err = to.Write(b)
	}
	if err == nil {
		err = to.WriteHeader(&tar.Header{Name: k.Name + "/" + snapshotFile, Mode: 0o600, Size: snapshot.sizeBytes})
	}
	if err == nil {
		_, err = io.Copy(to, snapshot)
	}
	return err
}

// extractKeyspaces extracts all non-default keyspaces of a backup into a new directory.
func unpackKeyspaces(ctx context.Context, s destination.Store, m *Manifest, keys []age.Identity, dir string) (all []keyspace, err error) {
	return unpackSome(ctx, s, m, keys, dir, func(string) bool { return true })
}

// extractSelectedKeyspaces reads and verifies all non-default keyspaces of a backup, and extracts those for
// which wanted returns true.
func unpackSome(ctx context.Context, s destination.Store, m *Manifest, keys []age.Identity, dir string, wanted func(name string) bool) (all []keyspace, err error) {
	if m.Keyspaces.Count == 0 {
		return nil, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, failure.LocalIO("create directory", err)
	}
	archive, w := io.Pipe()
	done := make(chan error)
	go func() {
		var err error
		all, err = extract(archive, dir, wanted)
		// Drain the pipe, so that a checksum mismatch is detected and takes precedence over other errors.
		_, _ = io.Copy(io.Discard, archive)
		done <- err
	}()
	damaged := unpack(ctx, s, m, m.keyspaces(), keys, w)
	_ = w.Close() // never fails
	if err = <-done; damaged != nil {
		err = damaged
	}
	if err != nil {
		return nil, err
	}
	if len(all) != m.Keyspaces.Count {
		return nil, failure.Errorf(failure.Corrupt, "%s contains %d keyspaces, but the manifest lists %d", m.keyspaces().name, len(all), m.Keyspaces.Count)
	}
	return all, nil
}

// extractTar returns all keyspaces in a tar file, and writes the snapshots of the wanted ones to files in
// dir.
func extract(r io.Reader, dir string, wanted func(name string) bool) (all []keyspace, err error) {
	for archive := tar.NewReader(r); ; {
		var k keyspace
		switch _, err := archive.Next(); {
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, damagedArchive(err)
		}
		if err := json.NewDecoder(io.LimitReader(archive, maxInfoBytes)).Decode(&k); err != nil {
			return nil, damagedArchive(err)
		}
		if err := state.CheckKeyspaceName(k.Name); err != nil {
			return nil, damagedArchive(err)
		}
		if h, err := archive.Next(); err != nil || h.Name != k.Name+"/"+snapshotFile {
			return nil, damagedArchive(fmt.Errorf("the snapshot of keyspace %s is missing: %w", k.Name, err))
		}
		if !wanted(k.Name) {
			all = append(all, k)
			continue
		}
		k.file = filepath.Join(dir, k.Name+".db")
		f, err := os.OpenFile(k.file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, failure.LocalIO("create file", err)
		}
		_, err = io.Copy(f, archive)
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, failure.LocalIO("write the snapshot of keyspace "+k.Name, err)
		}
		all = append(all, k)
	}
}

func damagedArchive(err error) error {
	return failure.Errorf(failure.Corrupt, "cannot read the keyspace archive: %w", err)
}

// toRestoredKeyspaces converts tar entries to the input of storage.Restore.
func restored(all []keyspace) []storage.RestoredKeyspace {
	out := make([]storage.RestoredKeyspace, len(all))
	for i, k := range all {
		out[i] = storage.RestoredKeyspace{File: k.file, Info: state.KeyspaceInfo{
			ID: state.KeyspaceID(k.ID), Name: k.Name,
			Settings: state.KeyspaceSettings{
				QuotaBytes: k.QuotaBytes, RequestsPerSecond: k.RequestsPerSecond, Watchers: k.Watchers, ClientCA: []byte(k.ClientCA), HistorySeconds: k.HistorySeconds,
			},
		}}
	}
	return out
}
