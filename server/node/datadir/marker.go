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
const maxMarkerBytes = 64 << 10

// Marker is the content of the MARKER file, which identifies the member that owns a data directory.
type Marker struct {
	// Format is the cluster's feature level. Versions that do not support it refuse to open the directory.
	Format    int    `json:"format"`
	Engine    string `json:"engine"`
	ClusterID string `json:"cluster_id"` // hexadecimal
	MemberID  string `json:"member_id"`  // hexadecimal
	Token     string `json:"initial_cluster_token"`
	// StartCount counts this member's starts, and RandomEpoch is a random number chosen per data directory.
	// Together they form the member's incarnation, which ensures that proposal IDs are never reused, even
	// after the member has lost its data. Older versions drop RandomEpoch, in which case the next start
	// chooses a new one.
	Starts uint64 `json:"starts"`
	Epoch  uint32 `json:"epoch,omitempty"`
	// SinceMillis is the Unix time in milliseconds at which the cluster first started after it was created,
	// restored or forced. A joining member inherits it. An archiver uses it to detect that the history may
	// have changed. Earlier releases drop it.
	SinceMillis int64 `json:"since_millis,omitempty"`
	// InitialLevel is the highest feature level that the cluster may reach without an explicit
	// upgrade: the newest level of the version that bootstrapped or restored this directory, or less
	// if another founding member supports less. A member that joins inherits it. Earlier releases
	// neither write nor keep it, and 0 stands for the first level.
	InitialLevel state.Level `json:"initial_level,omitempty"`
	// Ready is true once the initial state has been written. If the first start is interrupted before that,
	// the directory holds no data and is bootstrapped again.
	Ready bool `json:"ready"`
	// Restoring is true while a restore into this directory is incomplete. No member can start on the
	// directory, but another restore may overwrite it.
	Restoring bool `json:"restoring,omitempty"`
	// ForceToken is the latest value of --force-new-cluster-once that was either used to force a new cluster
	// or already set on the first start.
	ForceToken string `json:"forced,omitempty"`
	// ForceInProgress is true while a new cluster is being forced across several groups. Some groups may
	// still have other members, so the next start must finish the operation.
	ForceInProgress bool `json:"forcing,omitempty"`
	// BootstrappedAlone is true if this member bootstrapped a single-member cluster in this directory.
	BootstrappedAlone bool `json:"alone,omitempty"`
	// UnknownPeerID is the hexadecimal ID of a member of the same cluster that contacted this member although
	// this member's state lists only itself. That can happen only if this member lost its data and
	// bootstrapped again in this directory. The member then refuses to start here unless it forces a new
	// cluster.
	UnknownPeerID string `json:"stranger_id,omitempty"`
	// NoVoteTerm is the highest term in which this member must not vote; see the admission check in package
	// node.
	NoVoteTerm uint64 `json:"no_vote_term,omitempty"`
	// Placeholder is the ID in member/snap/db, or noPlaceholder. Earlier releases drop it.
	Placeholder string `json:"placeholder,omitempty"`
}

// IDs parses the cluster ID and the member ID.
func (m Marker) IDs() (cluster, member uint64, err error) {
	cluster, err1 := strconv.ParseUint(m.ClusterID, 16, 64)
	member, err2 := strconv.ParseUint(m.MemberID, 16, 64)
	return cluster, member, errors.Join(err1, err2)
}

// Incarnation returns a number that is unique to this start of the member; see StartCount.
func (m Marker) Incarnation() uint64 { return uint64(m.Epoch)<<32 + m.Starts }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Metadata returns the content of the MARKER file, or the zero value if no member has used the directory yet.
func (d *Dir) Marker() Marker {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.marker == nil {
		return Marker{}
	}
	return *d.marker
}

// HasMetadata reports whether the directory has a MARKER file, which means that a member has used it.
func (d *Dir) HasMarker() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.marker != nil
}

// WriteMetadata atomically replaces the MARKER file.
func (d *Dir) WriteMarker(m Marker) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.write(m)
}

// UpdateMetadata calls change on a copy of the metadata and stores the result, unless change returns an
// error. Updates are serialized.
func (d *Dir) UpdateMarker(change func(*Marker) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := *d.marker
	if err := change(&m); err != nil || m == *d.marker {
		return err
	}
	return d.write(m)
}

// CheckConfig returns an error if the directory's storage engine or cluster token does not match c.
func (d *Dir) CheckConfig(c *config.Config) error {
	m := d.Marker()
	if m.Engine != c.StorageEngine {
		return exit.Errorf(exit.WrongDataDir, "the data directory %s was written by the %s engine, not by --storage-engine=%s", d.path, m.Engine, c.StorageEngine)
	}
	if c.InitialTokenExplicit && m.Token != c.Token() {
		return exit.Errorf(exit.WrongDataDir, "the data directory %s belongs to the cluster with the token %q, not to --initial-cluster-token=%s", d.path, m.Token, c.Token())
	}
	return nil
}

// writeMetadataLocked writes the MARKER file. The caller holds mu.
func (d *Dir) write(m Marker) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	content := fmt.Sprintf("%s\n%08x\n", text, crc32.Checksum(text, castagnoli))
	if err := disk.WriteFile(d.fs, d.path, markerFile, []byte(content)); err != nil {
		return err
	}
	d.marker = &m
	return nil
}

func (d *Dir) readMarker() error {
	name := path.Join(d.path, markerFile)
	b, err := disk.ReadFile(d.fs, name, maxMarkerBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return d.checkUnused()
	}
	if err != nil {
		return exit.Errorf(exit.Corrupt, "%w; restore the file or replace this member", err)
	}
	text, sum, _ := strings.Cut(strings.TrimSuffix(string(b), "\n"), "\n")
	if fmt.Sprintf("%08x", crc32.Checksum([]byte(text), castagnoli)) != sum {
		return exit.Errorf(exit.Corrupt, "%s does not match its checksum; restore the file or replace this member", name)
	}
	var m Marker
	if err := json.Unmarshal([]byte(text), &m); err != nil {
		return exit.Errorf(exit.Corrupt, "%s is not readable: %w; restore the file or replace this member", name, err)
	}
	if m.Format > int(state.NewestLevel) {
		return exit.Errorf(exit.VersionTooOld, "the data directory %s has format %d, but this version supports only up to %d; run a newer version", d.path, m.Format, state.NewestLevel)
	}
	d.marker = &m
	return nil
}
