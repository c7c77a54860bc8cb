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

// maxMarkerBytes is more than any marker has.
const maxMarkerBytes = 64 << 10

// Marker says whose data dir this is.
type Marker struct {
	// Format is the level of the cluster. Versions that do not know it do not start on the dir.
	Format    int    `json:"format"`
	Engine    string `json:"engine"`
	ClusterID string `json:"cluster_id"` // hexadecimal
	MemberID  string `json:"member_id"`  // hexadecimal
	Token     string `json:"initial_cluster_token"`
	// Starts counts the starts of this member, and Epoch is a random number for this data dir.
	// Together they are the member's incarnation, so that no proposal's identity is ever used
	// twice, even after this member has lost its data. Older versions drop Epoch; the next start
	// then chooses another one.
	Starts uint64 `json:"starts"`
	Epoch  uint32 `json:"epoch,omitempty"`
	// SinceMillis is when the cluster first started after it was created, restored or forced, in
	// milliseconds since 1970. A member that joins inherits it. An archiver learns from it that the
	// history may have changed. Earlier releases drop it.
	SinceMillis int64 `json:"since_millis,omitempty"`
	// InitialLevel is the highest feature level that the cluster may reach without an explicit
	// upgrade: the newest level of the version that bootstrapped or restored this directory, or less
	// if another founding member supports less. A member that joins inherits it. Earlier releases
	// neither write nor keep it, and 0 stands for the first level.
	InitialLevel state.Level `json:"initial_level,omitempty"`
	// Ready: the first state is written. A dir whose first start was cut off
	// before that holds nothing and begins anew.
	Ready bool `json:"ready"`
	// Restoring: a restore into this dir has begun and not ended. No member
	// starts on it; another restore may.
	Restoring bool `json:"restoring,omitempty"`
	// Forced is the newest word of --force-new-cluster-once: a start has forced a new cluster with
	// it, or it was there at the first start.
	Forced string `json:"forced,omitempty"`
	// Forcing: this member was being made the only one of all groups. Some groups may still have
	// other members, so the next start has to go on.
	Forcing bool `json:"forcing,omitempty"`
	// Alone: the cluster began with this member alone, in this dir.
	Alone bool `json:"alone,omitempty"`
	// StrangerID is another member of the cluster that has called this one, although this one's
	// state has only itself. That proves that this member had lost its data and begun anew in this
	// dir. It does not start here again, unless it forces a new cluster. In hexadecimal.
	StrangerID string `json:"stranger_id,omitempty"`
	// NoVoteTerm is the newest term in which this member does not vote, see host.Newcomer.
	NoVoteTerm uint64 `json:"no_vote_term,omitempty"`
	// Placeholder is the ID in member/snap/db, or noPlaceholder. Earlier releases drop it.
	Placeholder string `json:"placeholder,omitempty"`
}

// IDs returns the IDs of the cluster and of the member.
func (m Marker) IDs() (cluster, member uint64, err error) {
	cluster, err1 := strconv.ParseUint(m.ClusterID, 16, 64)
	member, err2 := strconv.ParseUint(m.MemberID, 16, 64)
	return cluster, member, errors.Join(err1, err2)
}

// Incarnation identifies a start of this member, see Starts.
func (m Marker) Incarnation() uint64 { return uint64(m.Epoch)<<32 + m.Starts }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Marker returns the marker, which is empty in a dir that no member has used yet.
func (d *Dir) Marker() Marker {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.marker == nil {
		return Marker{}
	}
	return *d.marker
}

// Used tells whether a member has used this dir.
func (d *Dir) Used() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.marker != nil
}

// Write replaces the marker.
func (d *Dir) Write(m Marker) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.write(m)
}

// Change stores what change does to the marker, unless it returns an error. No other change happens
// meanwhile.
func (d *Dir) Change(change func(*Marker) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := *d.marker
	if err := change(&m); err != nil || m == *d.marker {
		return err
	}
	return d.write(m)
}

// Match requires that the dir belongs to a member with these settings.
func (d *Dir) Match(c *config.Config) error {
	m := d.Marker()
	if m.Engine != c.StorageEngine {
		return exit.Errorf(exit.Foreign, "the data dir %s was written by the %s engine, not by --storage-engine=%s", d.path, m.Engine, c.StorageEngine)
	}
	if c.InitialTokenExplicit && m.Token != c.Token() {
		return exit.Errorf(exit.Foreign, "the data dir %s belongs to the cluster with the token %q, not to --initial-cluster-token=%s", d.path, m.Token, c.Token())
	}
	return nil
}

// write stores a marker. The caller holds mu.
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
		return exit.Errorf(exit.Newer, "the data dir %s has format %d, this version knows up to %d; run a newer version", d.path, m.Format, state.NewestLevel)
	}
	d.marker = &m
	return nil
}
