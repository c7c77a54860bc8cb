package state

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// DefaultMaxLearners is the default limit on the number of learners, as in etcd.
const DefaultMaxLearners = 1

// Member is one member of the cluster.
type Member struct {
	ID         uint64
	Name       string // empty until the member has published its attributes
	PeerURLs   []string
	ClientURLs []string
	Learner    bool
}

// Clone returns a deep copy of m.
func (m Member) Clone() Member {
	m.PeerURLs = slices.Clone(m.PeerURLs)
	m.ClientURLs = slices.Clone(m.ClientURLs)
	return m
}

// MemberChangeKind is the type of a membership change. The values are stored in the Raft log and must not
// change.
type MemberChangeKind uint8

const (
	AddVoter   MemberChangeKind = 1
	AddLearner MemberChangeKind = 2
	// PromoteLearner turns a learner into a voter. Only Member.ID is used.
	PromoteLearner MemberChangeKind = 3
	// RemoveMember removes a member permanently. Only Member.ID is used.
	RemoveMember MemberChangeKind = 4
)

func (k MemberChangeKind) String() string {
	switch k {
	case AddVoter:
		return "add voter"
	case AddLearner:
		return "add learner"
	case PromoteLearner:
		return "promote"
	case RemoveMember:
		return "remove"
	}
	return fmt.Sprintf("member change %d", uint8(k))
}

// MemberChange is a membership change. It is carried in the context of a Raft configuration change.
type MemberChange struct {
	Kind   MemberChangeKind
	Member Member
	// MaxLearners is the proposer's configured limit on learners, which an AddLearner must not exceed. 0
	// means DefaultMaxLearners, and a negative value allows no learners.
	MaxLearners int32
}

// mayAddLearner reports whether c.MaxLearners allows adding a learner to a cluster that has the given number
// of learners.
func (c MemberChange) mayAddLearner(learners int) bool {
	if c.MaxLearners == 0 {
		return learners < DefaultMaxLearners
	}
	return learners < int(c.MaxLearners)
}

// ConfState is the Raft configuration. Both lists are sorted.
type ConfState struct {
	Voters, Learners []uint64
}

// Clone returns a deep copy of c.
func (c ConfState) Clone() ConfState {
	return ConfState{Voters: slices.Clone(c.Voters), Learners: slices.Clone(c.Learners)}
}

// A membership change is encoded as follows:
//
//	+---------+--------+-----------------+-------------+
//	| version | kind   | member          | limit       |
//	| 1 byte  | 1 byte | see appendMember| 4 B, BE     |
//	+---------+--------+-----------------+-------------+
//
// The limit is MaxLearners in two's complement. Only version 2 has it.
const (
	memberChangeFormatVersion    = 1
	memberChangeWithLimitVersion = 2
)

// Encode encodes the change for the Raft log.
func (c MemberChange) Encode() []byte {
	if c.MaxLearners == 0 {
		return appendMember([]byte{memberChangeFormatVersion, byte(c.Kind)}, c.Member)
	}
	b := appendMember([]byte{memberChangeWithLimitVersion, byte(c.Kind)}, c.Member)
	return binary.BigEndian.AppendUint32(b, uint32(c.MaxLearners))
}

// DecodeMemberChange is the inverse of Encode. Errors wrap ErrInvalidEncoding.
func DecodeMemberChange(data []byte) (MemberChange, error) {
	d := decoder{remaining: data}
	limited := len(data) > 0 && data[0] == memberChangeWithLimitVersion
	if limited {
		d.expectVersion(memberChangeWithLimitVersion)
	} else {
		d.expectVersion(memberChangeFormatVersion)
	}
	c := MemberChange{Kind: MemberChangeKind(d.readByte())}
	isKnownKind := c.Kind >= AddVoter && c.Kind <= RemoveMember
	if d.err == nil && !isKnownKind {
		d.setError("unknown kind %d", uint8(c.Kind))
	}
	c.Member = d.readMember()
	if limited {
		if c.MaxLearners = int32(d.readUint32()); d.err == nil && c.MaxLearners == 0 {
			d.setError("membership change format version 2 requires a nonzero learner limit")
		}
	}
	if err := d.checkFullyRead(); err != nil {
		return MemberChange{}, fmt.Errorf("decode member change: %w", err)
	}
	return c, nil
}

// memberFlagLearner is bit 0 of a member's flags; the other bits are 0.
const memberFlagLearner = 1

// appendMember appends a member:
//
//	+---------+--------+----------+-----------+-------------+
//	| ID      | flags  | name     | peer URLs | client URLs |
//	| 8 B, BE | 1 byte | string   | strings   | strings     |
//	+---------+--------+----------+-----------+-------------+
//
// A string is a uvarint length and the bytes; strings are a uvarint count and
// that many strings.
func appendMember(b []byte, m Member) []byte {
	var flags byte
	if m.Learner {
		flags |= memberFlagLearner
	}
	b = binary.BigEndian.AppendUint64(b, m.ID)
	b = append(b, flags)
	b = appendString(b, m.Name)
	b = appendStrings(b, m.PeerURLs)
	return appendStrings(b, m.ClientURLs)
}

func (d *decoder) readMember() Member {
	m := Member{ID: d.readUint64()}
	flags := d.readByte()
	if d.err == nil && flags&^memberFlagLearner != 0 {
		d.setError("unknown member flags %#x", flags)
	}
	m.Learner = flags&memberFlagLearner != 0
	m.Name = string(d.readBytes())
	m.PeerURLs = d.readStrings()
	m.ClientURLs = d.readStrings()
	return m
}
