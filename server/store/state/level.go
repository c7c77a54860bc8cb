package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// Level is a feature level: the set of commands and stored formats that a cluster may use. During a rolling
// upgrade, members of two versions apply the same Raft log, so every new command or format belongs to a new
// level and is not used until the cluster has reached that level. The level is raised only when all members
// support it, and is never lowered.
type Level uint32

const (
	// FirstLevel is the feature level of the first release, commit 46f06bc.
	FirstLevel Level = 1
	// ReplacingGrantLevel adds KindRoleReplacePermission.
	ReplacingGrantLevel Level = 2

	// KeyspacesLevel adds non-default keyspaces and their commands.
	KeyspacesLevel Level = 3
	// GroupsLevel adds multiple Raft groups and the placement of keyspaces in them.
	GroupsLevel Level = 4
	// SettingsLevel adds KindKeyspaceChange.
	SettingsLevel Level = 5
	// HostingLevel adds features for hosted control planes: in-place restore of a keyspace, revisions that
	// continue when the name of a deleted keyspace is reused, and KeyspaceSettings.HistoryRetentionSeconds.
	HostingLevel Level = 6
	// SoftDeleteLevel adds soft-deleted keyspaces.
	SoftDeleteLevel Level = 7
	// LargeDeletesLevel adds range deletes whose tombstones are written in the background; see package mvcc.
	LargeDeletesLevel Level = 8
	// LargeLeasesLevel extends large deletes to the keys of a revoked lease.
	LargeLeasesLevel Level = 9
	// NewestLevel is the highest feature level that this version supports.
	NewestLevel = LargeLeasesLevel
)

var (
	// ErrMembersChanged means that the membership changed after the members were asked whether they support
	// the new feature level. The caller should ask again.
	ErrMembersChanged = errors.New("state: the cluster membership changed while the feature level was being raised")
	// ErrNotUpgraded is wrapped by an error that lists the members which do not support a newer feature
	// level.
	ErrNotUpgraded = errors.New("not all members have been upgraded")
	// ErrNewerLevel means that the stored state has a feature level that this version does not support.
	ErrNewerLevel = errors.New("the cluster uses features that this version does not support")
)

// MemberLevel is a member's report of the feature levels that it supports.
type MemberLevel struct {
	Member Member
	// Version is the member's MetaStore version, or empty if the member does not report it.
	Version string
	// MaxSupportedLevel is the highest feature level that the member supports. It is 0 if the member did not
	// respond; Err gives the reason.
	Level Level
	// Initial is the highest feature level that the member accepts without an explicit upgrade. 0 means
	// FirstLevel.
	Initial Level
	Err     error
}

// RaiseLevel returns the command that raises the cluster's feature level. members lists the members that
// confirmed support for it. The body is the level (uvarint), a uvarint count, and that many member IDs (8
// bytes each, big endian) in ascending order.
func RaiseLevel(to Level, members []uint64) Command {
	b := binary.AppendUvarint(nil, uint64(to))
	b = binary.AppendUvarint(b, uint64(len(members)))
	for _, id := range slices.Sorted(slices.Values(members)) {
		b = binary.BigEndian.AppendUint64(b, id)
	}
	return Command{Kind: KindLevel, Body: b}
}

func decodeRaiseLevel(data []byte) (to Level, members []uint64, err error) {
	d := decoder{b: data}
	to = Level(d.uvarint())
	for n := d.count(8); n > 0; n-- {
		members = append(members, d.uint64())
	}
	return to, members, d.end()
}

func (c *cluster) featureLevel() Level { return max(c.level, FirstLevel) }

func (c *cluster) withLevel(to Level) *cluster {
	next := *c
	next.level = to
	return &next
}

func (a *applier) raiseLevel(body []byte) (proto.Message, error) {
	to, members, err := decodeRaiseLevel(body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if to > NewestLevel { // this member never confirmed support for the level
		return nil, fmt.Errorf("feature level %d is above the supported maximum %d: %w", to, NewestLevel, ErrUnknownCommand)
	}
	if !slices.EqualFunc(a.cluster.members, members, func(m Member, id uint64) bool { return m.ID == id }) {
		return nil, ErrMembersChanged
	}
	if to > a.cluster.featureLevel() {
		a.cluster = a.cluster.withLevel(to)
		putLevel(a.batch, a.prefix, to)
	}
	return &pb.StatusResponse{Header: a.header()}, nil
}

func putLevel(b *engine.Batch, prefix engine.Prefix, l Level) {
	b.Put(engine.Meta, rowKey(prefix, rowLevel), binary.BigEndian.AppendUint32([]byte{rowVersion}, uint32(l)))
}

// checkLevel fails if the stored feature level is newer than NewestLevel. It runs before any other row is
// read, because rows of a newer level would look like corruption.
func checkLevel(r engine.Reader, prefix engine.Prefix) error {
	v, ok, err := r.Get(engine.Meta, rowKey(prefix, rowLevel))
	if err != nil || !ok {
		return err
	}
	d := decoder{b: v}
	d.version(rowVersion)
	if l := Level(d.uint32()); d.err == nil && l > NewestLevel {
		return fmt.Errorf("%w (the cluster is at feature level %d, this version supports up to %d)", ErrNewerLevel, l, NewestLevel)
	}
	return nil // load reports a malformed row
}
