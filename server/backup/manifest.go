package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"regexp"
	"time"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

const (
	// The format versions of a backup and its manifest. Format 2 is used only if there are non-default
	// keyspaces, and format 3 only if the backup has an AttemptID, so that older versions can restore all
	// other backups.
	initialManifestFormat       = 1
	manifestFormatWithKeyspaces = 2
	manifestFormatWithAttemptID = 3
	newestManifestFormat        = manifestFormatWithAttemptID

	manifestFile     = destination.ManifestFile
	snapshotFile     = destination.SnapshotFile
	keyspacesFile    = destination.KeyspacesFile
	maxManifestBytes = 64 << 10
)

// Values of Manifest.Compression, Manifest.Encryption and Manifest.VerificationMethod.
const (
	CompressionZstd     = codec.CompressionZstd
	CompressionNone     = codec.CompressionNone
	EncryptionAge       = codec.EncryptionAge
	VerifyByChecksum    = "checksum"
	VerifyByRestoreTest = "restore-test"
)

// Manifest describes a backup. IDs and checksums are hexadecimal.
type Manifest struct {
	FormatVersion int       `json:"format"`
	Name          string    `json:"name"`
	CreatedAt     time.Time `json:"createdAt"`
	ClusterID     string    `json:"clusterID"`
	MemberID      string    `json:"memberID"`
	// MetaStoreVersion is the MetaStore version of the source member, or empty if the endpoint served etcd,
	// a proxy or a single non-default keyspace.
	MetaStoreVersion string `json:"version"`
	// EtcdVersion is the etcd API version of the source member.
	EtcdVersion string `json:"etcdVersion"`
	Revision    int64  `json:"revision"`
	// CompactRevision is 0 if the keyspace was never compacted.
	CompactRevision int64  `json:"compactRevision"`
	RaftIndex       uint64 `json:"raftIndex"`
	RaftTerm        uint64 `json:"raftTerm"`
	// KeyCount is the number of keys at Revision. It is 0 if a compaction happened before the member could
	// count them.
	KeyCount int64 `json:"keys"`
	// KVHash is the result of HashKV at Revision. It is 0 if a compaction happened before the member could compute
	// it.
	KVHash uint32 `json:"hash"`
	// SnapshotBytes is the size of the snapshot's database, including its trailing SHA-256.
	SnapshotBytes int64 `json:"snapshotBytes"`
	// StoredBytes is the size of the snapshot after compression and encryption.
	StoredBytes    int64  `json:"storedBytes"`
	SnapshotSHA256 string `json:"snapshotSHA256"`
	StoredSHA256   string `json:"storedSHA256"`
	// Compression is "zstd" or "none".
	Compression string `json:"compression"`
	// Encryption is "age", or empty if the backup is not encrypted.
	Encryption string `json:"encryption"`
	// VerificationMethod is "checksum", "restore-test" or empty.
	VerificationMethod string `json:"verified"`
	// KeyspacesTar describes the non-default keyspaces. It is the zero value if there are none.
	KeyspacesTar KeyspacesTarInfo `json:"keyspaces,omitzero"`
	// AttemptID is a random ID that is appended to the object names if an earlier process had started the same
	// backup. A delayed request from that process then cannot overwrite this backup's objects.
	AttemptID string `json:"attempt,omitempty"`
	// ManifestSHA256 is the SHA-256 of the encoded manifest, computed with this field empty.
	ManifestSHA256 string `json:"sum"`
}

// KeyspacesTarInfo describes the tar file that holds the non-default keyspaces.
type KeyspacesTarInfo struct {
	KeyspaceCount int `json:"count"`
	// TarBytes is the size of the tar file before compression and encryption.
	TarBytes int64 `json:"archiveBytes"`
	// StoredBytes is the size of the tar file after compression and encryption.
	StoredBytes  int64  `json:"storedBytes"`
	TarSHA256    string `json:"archiveSHA256"`
	StoredSHA256 string `json:"storedSHA256"`
}

// backupObject describes one file of a backup: its name at the destination, and its size and SHA-256 before and
// after compression and encryption.
type backupObject struct {
	name                      string
	plainBytes, storedBytes   int64
	plainSHA256, storedSHA256 string
}

// hasSingleKeyspace reports whether the backup is of one keyspace or of etcd. Only the backup of a MetaStore cluster
// records a version. Its default keyspace is never a tenant's data, even if the cluster had no other keyspace yet.
func (m *Manifest) hasSingleKeyspace() bool {
	return m.KeyspacesTar.KeyspaceCount == 0 && m.MetaStoreVersion == ""
}

// snapshotObject returns the object that holds the default keyspace.
func (m *Manifest) snapshotObject() backupObject {
	return backupObject{m.objectName(snapshotFile), m.SnapshotBytes, m.StoredBytes, m.SnapshotSHA256, m.StoredSHA256}
}

// keyspacesObject returns the object that holds the non-default keyspaces. It exists only if
// KeyspacesTar.KeyspaceCount is not 0.
func (m *Manifest) keyspacesObject() backupObject {
	k := &m.KeyspacesTar
	return backupObject{m.objectName(keyspacesFile), k.TarBytes, k.StoredBytes, k.TarSHA256, k.StoredSHA256}
}

// dataObjects returns all objects except the manifest.
func (m *Manifest) dataObjects() []backupObject {
	if m.KeyspacesTar.KeyspaceCount == 0 {
		return []backupObject{m.snapshotObject()}
	}
	return []backupObject{m.snapshotObject(), m.keyspacesObject()}
}

// withAttemptSuffix appends the manifest's AttemptID, if there is one, to a file name.
func (m *Manifest) withAttemptSuffix(file string) string {
	if m.AttemptID == "" {
		return file
	}
	return file + "-" + m.AttemptID
}

// objectName returns the name of a backup's file at the destination, including the AttemptID suffix and the
// .zst and .age extensions where they apply.
func (m *Manifest) objectName(file string) string {
	file = m.withAttemptSuffix(file)
	if m.Compression == CompressionZstd {
		file += ".zst"
	}
	if m.Encryption == EncryptionAge {
		file += ".age"
	}
	return path.Join(m.Name, file)
}

// minFormatVersion returns the oldest format that can represent the backup.
func (m *Manifest) minFormatVersion() int {
	switch {
	case m.AttemptID != "":
		return manifestFormatWithAttemptID
	case m.KeyspacesTar.KeyspaceCount > 0:
		return manifestFormatWithKeyspaces
	}
	return initialManifestFormat
}

// encode computes ManifestSHA256 and returns the serialized manifest.
func (m *Manifest) encode() ([]byte, error) {
	m.ManifestSHA256 = ""
	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(b)
	m.ManifestSHA256 = hex.EncodeToString(sum[:])
	b, err = json.MarshalIndent(m, "", "  ")
	return append(b, '\n'), err
}

// decodeManifest parses and validates a manifest. The input must be byte for byte what encode produces.
func decodeManifest(b []byte) (*Manifest, error) {
	var m Manifest
	if err := json.Unmarshal(b, &m); err != nil {
		return nil, failure.Errorf(failure.Corrupt, "cannot parse %s: %w", manifestFile, err)
	}
	if m.FormatVersion > newestManifestFormat {
		return nil, failure.Errorf(failure.NewerFormat,
			"the backup has format %d, but this version supports only up to %d; use a newer version", m.FormatVersion, newestManifestFormat)
	}
	same := m
	if want, err := same.encode(); err != nil || !bytes.Equal(b, want) {
		return nil, failure.Errorf(failure.Corrupt, "%s is corrupt: checksum mismatch", manifestFile)
	}
	if m.AttemptID != "" && !attemptIDPattern.MatchString(m.AttemptID) {
		return nil, failure.Errorf(failure.Corrupt, "%s has an invalid attempt ID %q", manifestFile, m.AttemptID)
	}
	if !clusterIDPattern.MatchString(m.ClusterID) { // the cluster ID is later used in a file name
		return nil, failure.Errorf(failure.Corrupt, "%s has an invalid cluster ID %q", manifestFile, m.ClusterID)
	}
	knownCompression := m.Compression == CompressionZstd || m.Compression == CompressionNone
	knownEncryption := m.Encryption == "" || m.Encryption == EncryptionAge
	if m.FormatVersion != m.minFormatVersion() || !knownCompression || !knownEncryption {
		return nil, failure.Errorf(failure.Corrupt, "%s has an invalid combination of format %d, compression %q and encryption %q",
			manifestFile, m.FormatVersion, m.Compression, m.Encryption)
	}
	return &m, nil
}

// readManifest reads the manifest of a backup. If clusterID is not empty, the backup must belong to that
// cluster. Manifest.Name is set to the backup's current location, because the directory may have been copied
// or renamed.
func readManifest(ctx context.Context, s destination.Store, name, clusterID string) (*Manifest, error) {
	r, _, err := s.Open(ctx, path.Join(name, manifestFile))
	if err != nil {
		if failure.ReasonOf(err) == failure.NotFound {
			return nil, failure.Errorf(failure.NotFound, "backup %q not found in %s", name, s)
		}
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(r, maxManifestBytes))
	if err := errors.Join(err, r.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", manifestFile, err)
	}
	m, err := decodeManifest(b)
	if err != nil {
		return nil, fmt.Errorf("backup %q: %w", name, err)
	}
	m.Name = name
	return m, failure.CheckClusterID(m.ClusterID, clusterID)
}

var (
	backupNamePattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?(/[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?)*$`)
	clusterIDPattern  = regexp.MustCompile(`^[0-9a-fA-F]{1,16}$`)
	// attemptIDPattern matches the output of rand.Text.
	attemptIDPattern = regexp.MustCompile(`^[A-Z2-7]+$`)
)

const maxBackupNameBytes = 512

// validateNewName validates the name of a new backup or change archive.
func validateNewName(name string) error {
	if len(name) > maxBackupNameBytes || !backupNamePattern.MatchString(name) || path.Base(name) == manifestFile {
		return failure.Errorf(failure.InvalidArgument, "invalid name %q: must consist of letters, digits, '.', '_' and '-', in path "+
			"segments separated by '/', and be at most %d bytes long", name, maxBackupNameBytes)
	}
	return nil
}

// validateSourceName validates the name of an existing backup or snapshot file. Users copy and rename these, so
// any path inside the destination is accepted.
func validateSourceName(name string) error {
	if !filepath.IsLocal(name) || path.Clean(name) == "." {
		return failure.Errorf(failure.InvalidArgument, "invalid name %q: must be a relative path inside --from", name)
	}
	return nil
}

func validateClusterID(id string) error {
	if id != "" && !clusterIDPattern.MatchString(id) {
		return failure.Errorf(failure.InvalidArgument, "--cluster-id=%s is not valid: expected a hexadecimal cluster ID", id)
	}
	return nil
}
