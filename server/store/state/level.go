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

// Level says which commands and rows a cluster uses. During an upgrade, members of two
// versions apply the same log. So whatever is new in a log or in a state belongs to a new
// level, and nobody uses it before the cluster is at that level. All members have to know a
// level before the cluster goes there, and it never goes back.
type Level uint32

const (
	// FirstLevel is the level of the first release, commit 46f06bc.
	FirstLevel Level = 1
	// ReplacingGrantLevel brings KindRoleReplacePermission.
	ReplacingGrantLevel Level = 2

	// KeyspacesLevel brings keyspaces beside the default one, and commands for them.
	KeyspacesLevel Level = 3
	// GroupsLevel brings groups beside the first one, and keyspaces in them.
	GroupsLevel Level = 4
	// SettingsLevel brings KindKeyspaceChange.
	SettingsLevel Level = 5
	// HostingLevel brings what hosts of control planes need: keyspaces that are restored in place,
	// revisions that go on when a deleted name is used again, and KeyspaceSettings.HistorySeconds.
	HostingLevel Level = 6
	// RetiringLevel brings deleted keyspaces that can come back.
	RetiringLevel Level = 7
	// LargeDeletesLevel brings deletes whose rows are written in steps, and their notes, see package mvcc.
	LargeDeletesLevel Level = 8
	// LargeLeasesLevel brings such deletes for the keys of a lease.
	LargeLeasesLevel Level = 9
	// NewestLevel is the highest that this version knows.
	NewestLevel = LargeLeasesLevel
)

var (
	// ErrMembersChanged: the cluster has other members than those that were asked whether
	// they know the new level. Ask again.
	ErrMembersChanged = errors.New("state: the members have changed meanwhile")
	// ErrNotUpgraded is wrapped by an error that names the members which keep the cluster
	// from a newer level.
	ErrNotUpgraded = errors.New("not all members have been upgraded")
	// ErrNewerLevel: the state is of a newer version.
	ErrNewerLevel = errors.New("the cluster uses features that this version does not know")
)

// MemberLevel is what a member says about the levels that it knows.
type MemberLevel struct {
	Member Member
	// Version is the member's version of MetaStore; empty if the member does not tell it.
	Version string
	// Level is the newest level that the member knows. It is 0 if the member did not
	// answer; Err says why.
	Level Level
	// Initial is the highest level that the member accepts without an explicit upgrade; 0 stands
	// for FirstLevel.
	Initial Level
	Err     error
}

// RaiseLevel is the command that brings the cluster to a level. members are all that were
// asked whether they know it. Its body is the level (uvarint), a uvarint count, and that
// many IDs of 8 bytes, big endian, in ascending order.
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

func (c *cluster) usedLevel() Level { return max(c.level, FirstLevel) }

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
	if to > NewestLevel { // this member never said that it knows the level
		return nil, fmt.Errorf("level %d where %d is the newest: %w", to, NewestLevel, ErrUnknownCommand)
	}
	if !slices.EqualFunc(a.cluster.members, members, func(m Member, id uint64) bool { return m.ID == id }) {
		return nil, ErrMembersChanged
	}
	if to > a.cluster.usedLevel() {
		a.cluster = a.cluster.withLevel(to)
		putLevel(a.batch, a.prefix, to)
	}
	return &pb.StatusResponse{Header: a.header()}, nil
}

func putLevel(b *engine.Batch, prefix engine.Prefix, l Level) {
	b.Put(engine.Meta, rowKey(prefix, rowLevel), binary.BigEndian.AppendUint32([]byte{rowVersion}, uint32(l)))
}

// checkLevel comes before all other rows are read, since this version does not know the
// rows of a newer level.
func checkLevel(r engine.Reader, prefix engine.Prefix) error {
	v, ok, err := r.Get(engine.Meta, rowKey(prefix, rowLevel))
	if err != nil || !ok {
		return err
	}
	d := decoder{b: v}
	d.version(rowVersion)
	if l := Level(d.uint32()); d.err == nil && l > NewestLevel {
		return fmt.Errorf("%w (it is at level %d, %d is the newest here)", ErrNewerLevel, l, NewestLevel)
	}
	return nil // load tells what is wrong with the row
}
