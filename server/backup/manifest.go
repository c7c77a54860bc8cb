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
	// These are the formats of a backup and its manifest. Only a backup with keyspaces beside
	// the default one has the second, and only a backup with an Attempt the third. So older
	// versions can restore all others.
	firstFormat     = 1
	keyspacesFormat = 2
	attemptFormat   = 3
	newestFormat    = attemptFormat

	manifestFile     = destination.ManifestFile
	snapshotFile     = destination.SnapshotFile
	keyspacesFile    = destination.KeyspacesFile
	maxManifestBytes = 64 << 10
)

// The values of Manifest.Compression, Encryption and Verified.
const (
	CompressionZstd     = codec.Zstd
	CompressionNone     = codec.None
	EncryptionAge       = codec.Age
	VerifiedChecksum    = "checksum"
	VerifiedRestoreTest = "restore-test"
)

// Manifest describes a backup. IDs and sums are hexadecimal.
type Manifest struct {
	Format    int       `json:"format"`
	Name      string    `json:"name"`
	CreatedAt time.Time `json:"createdAt"`
	ClusterID string    `json:"clusterID"`
	MemberID  string    `json:"memberID"`
	// Version is the version of MetaStore, empty for etcd. EtcdVersion is the version of the
	// API.
	Version     string `json:"version"`
	EtcdVersion string `json:"etcdVersion"`
	Revision    int64  `json:"revision"`
	// CompactRevision is 0 if there was no compaction.
	CompactRevision int64  `json:"compactRevision"`
	RaftIndex       uint64 `json:"raftIndex"`
	RaftTerm        uint64 `json:"raftTerm"`
	// Keys is the number of keys at Revision, and Hash is their HashKV. Both are 0 if the
	// member was compacted before it was asked for them.
	Keys int64  `json:"keys"`
	Hash uint32 `json:"hash"`
	// SnapshotBytes is the size of the database with its SHA-256, StoredBytes the size
	// after compression and encryption.
	SnapshotBytes  int64  `json:"snapshotBytes"`
	StoredBytes    int64  `json:"storedBytes"`
	SnapshotSHA256 string `json:"snapshotSHA256"`
	StoredSHA256   string `json:"storedSHA256"`
	// Compression is "zstd" or "none", Encryption "age" or empty.
	Compression string `json:"compression"`
	Encryption  string `json:"encryption"`
	// Verified is "checksum", "restore-test" or empty.
	Verified string `json:"verified"`
	// Keyspaces describes the keyspaces beside the default one; zero if there are none.
	Keyspaces Keyspaces `json:"keyspaces,omitzero"`
	// Attempt is part of the objects' names if an earlier process had begun the same backup.
	// So a late request of the earlier process cannot change the objects of this one.
	Attempt string `json:"attempt,omitempty"`
	// Sum is the SHA-256 of the stored manifest with an empty Sum.
	Sum string `json:"sum"`
}

// Keyspaces describe the archive with the keyspaces beside the default one.
type Keyspaces struct {
	Count int `json:"count"`
	// ArchiveBytes is the size of the archive with its SHA-256, StoredBytes the size after
	// compression and encryption.
	ArchiveBytes  int64  `json:"archiveBytes"`
	StoredBytes   int64  `json:"storedBytes"`
	ArchiveSHA256 string `json:"archiveSHA256"`
	StoredSHA256  string `json:"storedSHA256"`
}

// object is a file of a backup: its name at the destination, and its size and SHA-256 before
// and after compression and encryption.
type object struct {
	name                 string
	bytes, storedBytes   int64
	sha256, storedSHA256 string
}

// snapshot is the object with the default keyspace.
func (m *Manifest) snapshot() object {
	return object{m.objectName(snapshotFile), m.SnapshotBytes, m.StoredBytes, m.SnapshotSHA256, m.StoredSHA256}
}

// keyspaces is the object with the other keyspaces. There is one if their Count is not 0.
func (m *Manifest) keyspaces() object {
	k := &m.Keyspaces
	return object{m.objectName(keyspacesFile), k.ArchiveBytes, k.StoredBytes, k.ArchiveSHA256, k.StoredSHA256}
}

// objects returns all objects except the manifest.
func (m *Manifest) objects() []object {
	if m.Keyspaces.Count == 0 {
		return []object{m.snapshot()}
	}
	return []object{m.snapshot(), m.keyspaces()}
}

// attemptName adds the Attempt to a name.
func (m *Manifest) attemptName(file string) string {
	if m.Attempt == "" {
		return file
	}
	return file + "-" + m.Attempt
}

// objectName returns the name under which a file is stored.
func (m *Manifest) objectName(file string) string {
	file = m.attemptName(file)
	if m.Compression == CompressionZstd {
		file += ".zst"
	}
	if m.Encryption == EncryptionAge {
		file += ".age"
	}
	return path.Join(m.Name, file)
}

// format returns the oldest format that can describe the backup.
func (m *Manifest) format() int {
	switch {
	case m.Attempt != "":
		return attemptFormat
	case m.Keyspaces.Count > 0:
		return keyspacesFormat
	}
	return firstFormat
}

// encode sets Sum and returns the contents of the file.
func (m *Manifest) encode() ([]byte, error) {
	m.Sum = ""
	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(b)
	m.Sum = hex.EncodeToString(sum[:])
	b, err = json.MarshalIndent(m, "", "  ")
	return append(b, '\n'), err
}

// decodeManifest decodes a manifest. It refuses one that is not byte for byte as encode
// writes it.
func decodeManifest(b []byte) (*Manifest, error) {
	var m Manifest
	if err := json.Unmarshal(b, &m); err != nil {
		return nil, failure.Errorf(failure.Corrupt, "%s is not readable: %w", manifestFile, err)
	}
	if m.Format > newestFormat {
		return nil, failure.Errorf(failure.NewerFormat, "the backup has format %d, this version knows up to %d; use a newer version", m.Format, newestFormat)
	}
	same := m
	if want, err := same.encode(); err != nil || !bytes.Equal(b, want) {
		return nil, failure.Errorf(failure.Corrupt, "%s does not match its own sum", manifestFile)
	}
	if m.Attempt != "" && !attemptPattern.MatchString(m.Attempt) {
		return nil, failure.Errorf(failure.Corrupt, "%s has the attempt %q, which no version writes", manifestFile, m.Attempt)
	}
	if !idPattern.MatchString(m.ClusterID) { // it becomes part of a file name
		return nil, failure.Errorf(failure.Corrupt, "%s has the cluster ID %q, which no version writes", manifestFile, m.ClusterID)
	}
	if m.Format != m.format() || m.Compression != CompressionZstd && m.Compression != CompressionNone || m.Encryption != "" && m.Encryption != EncryptionAge {
		return nil, failure.Errorf(failure.Corrupt, "%s has format %d, compression %q and encryption %q, which no version writes", manifestFile, m.Format, m.Compression, m.Encryption)
	}
	return &m, nil
}

// readManifest reads the manifest of a backup. If clusterID is not empty, the backup must
// be of that cluster. The directory may have been copied or renamed, so Name is set to where the
// backup is now.
func readManifest(ctx context.Context, s destination.Store, name, clusterID string) (*Manifest, error) {
	r, _, err := s.Open(ctx, path.Join(name, manifestFile))
	if err != nil {
		if failure.ReasonOf(err) == failure.NotFound {
			return nil, failure.Errorf(failure.NotFound, "there is no backup %q in %s", name, s)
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
	return m, failure.CheckCluster(m.ClusterID, clusterID)
}

var (
	namePattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?(/[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?)*$`)
	idPattern   = regexp.MustCompile(`^[0-9a-fA-F]{1,16}$`)
	// attemptPattern matches the texts of rand.Text.
	attemptPattern = regexp.MustCompile(`^[A-Z2-7]+$`)
)

const maxNameBytes = 512

// checkName validates the name of a new backup or change archive.
func checkName(name string) error {
	if len(name) > maxNameBytes || !namePattern.MatchString(name) || path.Base(name) == manifestFile {
		return failure.Errorf(failure.InvalidArgument, "the name %q is not valid: parts of letters, digits, '.', '_' and '-' with '/' between them are allowed, %d bytes at most", name, maxNameBytes)
	}
	return nil
}

// checkSourceName validates the name of an existing backup or snapshot file. Users copy and rename
// these, so any path inside the destination is valid.
func checkSourceName(name string) error {
	if !filepath.IsLocal(name) || path.Clean(name) == "." {
		return failure.Errorf(failure.InvalidArgument, "the name %q is not valid: a relative path inside --from is allowed", name)
	}
	return nil
}

func checkClusterID(id string) error {
	if id != "" && !idPattern.MatchString(id) {
		return failure.Errorf(failure.InvalidArgument, "--cluster-id=%s is not valid: a cluster ID in hexadecimal is allowed", id)
	}
	return nil
}
