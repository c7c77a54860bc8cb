package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// maxMarkerFileBytes is an upper bound for the size of the MARKER file.
const maxMarkerFileBytes = 64 << 10

// MemberMetadata is the content of the MARKER file, which identifies the member that owns a data directory.
type MemberMetadata struct {
	// FeatureLevel is the cluster's feature level. Versions that do not support it refuse to open the directory.
	FeatureLevel        int    `json:"format"`
	StorageEngine       string `json:"engine"`
	ClusterID           string `json:"cluster_id"` // This ID is encoded in hexadecimal.
	MemberID            string `json:"member_id"`  // This ID is encoded in hexadecimal.
	InitialClusterToken string `json:"initial_cluster_token"`
	// StartCount counts this member's starts, and RandomEpoch is a random number chosen once per data
	// directory. Together they identify one run of the member (see Incarnation), so that proposal IDs are
	// never reused, even after the member has lost its data.
	//
	// Older versions drop RandomEpoch when they rewrite the file. The next start then chooses a new value.
	StartCount  uint64 `json:"starts"`
	RandomEpoch uint32 `json:"epoch,omitempty"`
	// ClusterStartUnixMillis is when the cluster first started after it was created, restored, or recovered
	// with --force-new-cluster. A joining member copies it from its peers. The change archiver uses it to
	// detect that the revision history may have been rewritten. Earlier releases drop this field when they
	// rewrite the file.
	ClusterStartUnixMillis int64 `json:"since_millis,omitempty"`
	// InitialFeatureLevel is the highest feature level to which the cluster is raised automatically; higher levels
	// need an explicit upgrade. It is the newest level that all initial members supported when the cluster
	// was bootstrapped or restored. A joining member copies it from its peers.
	//
	// Zero means the lowest level. Earlier releases neither write nor preserve this field.
	InitialFeatureLevel state.FeatureLevel `json:"initial_level,omitempty"`
	// IsInitialized is true once the initial state has been written. If the first start is interrupted before that,
	// the directory holds no data and is bootstrapped again.
	IsInitialized bool `json:"ready"`
	// RestoreInProgress is true while a restore into this directory is incomplete. No member can start on the
	// directory, but another restore may overwrite it.
	RestoreInProgress bool `json:"restoring,omitempty"`
	// EtcdConversionID is set, together with RestoreInProgress, while an etcd data directory is being converted; see
	// etcd_conversion.go.
	EtcdConversionID string `json:"converting,omitempty"`
	// ForceNewClusterToken is the last value of --force-new-cluster-once that the member has started with.
	// Only a different value forces a new cluster.
	ForceNewClusterToken string `json:"forced,omitempty"`
	// ForceNewClusterPending is true while --force-new-cluster is being applied to a member with several Raft
	// groups. After a crash at that point, some groups may still list the other members, so the next start
	// must finish the operation.
	ForceNewClusterPending bool `json:"forcing,omitempty"`
	// BootstrappedAsSingleMember is true if this member bootstrapped a single-member cluster in this directory.
	BootstrappedAsSingleMember bool `json:"alone,omitempty"`
	// RestoredAsSingleMember is true if this directory was restored as a single-member cluster, and has not forced a new
	// cluster since. Earlier releases neither write nor preserve this field.
	RestoredAsSingleMember bool `json:"restored_alone,omitempty"`
	// UnknownPeerID records that this member has lost its data and bootstrapped a single-member cluster a
	// second time. It is the hexadecimal ID of the peer that revealed this, by contacting the member without
	// being in its member list. While it is set, the member starts only if a new cluster is forced.
	UnknownPeerID string `json:"stranger_id,omitempty"`
	// LastNonVotingTerm is the highest Raft term in which this member must not vote. It is the highest term
	// that the peers reported on this member's first start: if the member ran before and lost its data, it
	// may already have voted in those terms. See node/admission.go.
	LastNonVotingTerm uint64 `json:"no_vote_term,omitempty"`
	// EtcdDBPlaceholderID is the random ID in member/snap/db, a small file that stands in for etcd's database
	// so that scripts written for etcd keep working. It is noEtcdDBPlaceholderID if there is no such file. Earlier
	// releases drop this field when they rewrite the MARKER file.
	EtcdDBPlaceholderID string `json:"placeholder,omitempty"`
}

// ParseClusterAndMemberID parses the cluster ID and the member ID.
func (m MemberMetadata) ParseClusterAndMemberID() (cluster, member uint64, err error) {
	cluster, err1 := strconv.ParseUint(m.ClusterID, 16, 64)
	member, err2 := strconv.ParseUint(m.MemberID, 16, 64)
	return cluster, member, errors.Join(err1, err2)
}

// IncarnationID returns a number that is unique to this start of the member. It combines RandomEpoch and
// StartCount.
func (m MemberMetadata) IncarnationID() uint64 { return uint64(m.RandomEpoch)<<32 + m.StartCount }

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// Metadata returns the content of the MARKER file, or the zero value if no member has used the directory yet.
func (d *Dir) Metadata() MemberMetadata {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.metadata == nil {
		return MemberMetadata{}
	}
	return *d.metadata
}

// ReadMetadata returns the content of a data directory's MARKER file, without locking or changing the directory.
func ReadMetadata(f disk.FS, dir string) (MemberMetadata, error) {
	d := &Dir{fs: f, path: dir}
	if err := d.readMetadata(); err != nil {
		return MemberMetadata{}, err
	}
	return d.Metadata(), d.RequireMemberMetadata()
}

// HasMetadata reports whether the directory has a MARKER file, which means that a member has used it.
func (d *Dir) HasMetadata() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.metadata != nil
}

// WriteMetadata atomically replaces the MARKER file.
func (d *Dir) WriteMetadata(m MemberMetadata) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.writeMetadataLocked(m)
}

// UpdateMetadata calls change on a copy of the metadata and stores the result, unless change returns an
// error. Updates are serialized.
func (d *Dir) UpdateMetadata(change func(*MemberMetadata) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := *d.metadata
	if err := change(&m); err != nil || m == *d.metadata {
		return err
	}
	return d.writeMetadataLocked(m)
}

// CheckMatchesConfig returns an error if the directory's storage engine or cluster token does not match c.
func (d *Dir) CheckMatchesConfig(c *config.Config) error {
	m := d.Metadata()
	if m.StorageEngine != c.StorageEngine {
		return exit.Errorf(exit.WrongDataDir, "the data directory %s was written by the %s engine, not by --storage-engine=%s",
			d.path, m.StorageEngine, c.StorageEngine)
	}
	if c.IsClusterTokenExplicit && m.InitialClusterToken != c.ClusterToken() {
		return exit.Errorf(exit.WrongDataDir,
			"the data directory %s belongs to the cluster with the token %q, not to --initial-cluster-token=%s",
			d.path, m.InitialClusterToken, c.ClusterToken())
	}
	return nil
}

// writeMetadataLocked writes the MARKER file. The caller holds mu.
func (d *Dir) writeMetadataLocked(m MemberMetadata) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	content := fmt.Sprintf("%s\n%08x\n", text, crc32.Checksum(text, crc32cTable))
	if err := disk.WriteFileAtomic(d.fs, d.path, markerFileName, []byte(content)); err != nil {
		return err
	}
	d.metadata = &m
	return nil
}

func (d *Dir) readMetadata() error {
	name := path.Join(d.path, markerFileName)
	b, err := disk.ReadFile(d.fs, name, maxMarkerFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return d.rejectUnrecognizedData()
	}
	if err != nil {
		return exit.Errorf(exit.DataCorrupt, "%w; restore the file or replace this member", err)
	}
	text, sum, _ := strings.Cut(strings.TrimSuffix(string(b), "\n"), "\n")
	if fmt.Sprintf("%08x", crc32.Checksum([]byte(text), crc32cTable)) != sum {
		return exit.Errorf(exit.DataCorrupt, "%s does not match its checksum; restore the file or replace this member", name)
	}
	var m MemberMetadata
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		return exit.Errorf(exit.DataCorrupt, "%s is not readable: %w; restore the file or replace this member", name, err)
	}
	if m.FeatureLevel > int(state.MaxSupportedFeatureLevel) {
		return exit.Errorf(exit.VersionTooOld,
			"the data directory %s has format %d, but this version supports only up to %d; run a newer version",
			d.path, m.FeatureLevel, state.MaxSupportedFeatureLevel)
	}
	d.metadata = &m
	return nil
}
