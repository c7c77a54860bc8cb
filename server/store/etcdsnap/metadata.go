package etcdsnap

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// bucketRow is a key and value to write to one of etcd's metadata buckets, such as meta, members or auth.
type bucketRow struct{ bucket, key, value []byte }

func metaBucketRows(s *state.Snapshot) ([]bucketRow, error) {
	joint := false
	conf, err := json.Marshal(&raftpb.ConfState{Voters: s.ConfState.Voters, Learners: s.ConfState.Learners, AutoLeave: &joint})
	if err != nil {
		return nil, fmt.Errorf("encode the membership: %w", err)
	}
	puts := []bucketRow{
		{metaBucketName, consistentIndexKey, encodeUint64(s.Index)},
		{metaBucketName, raftTermKey, encodeUint64(s.Term)},
		{metaBucketName, confStateKey, conf},
		{metaBucketName, storageVersionKey, []byte(StorageVersionForCluster(s.Cluster.Version))},
	}
	c, err := mvcc.ReadCompactionState(s, s.Prefix)
	if err != nil {
		return nil, err
	}
	if c.ScheduledRev >= 0 {
		puts = append(puts, bucketRow{metaBucketName, scheduledCompactRevKey, appendRevision(nil, c.ScheduledRev)})
	}
	if c.FinishedRev >= 0 {
		puts = append(puts, bucketRow{metaBucketName, finishedCompactRevKey, appendRevision(nil, c.FinishedRev)})
	}
	return puts, nil
}

// memberJSON is the JSON form of a cluster member in etcd's members bucket.
type memberJSON struct {
	ID         uint64   `json:"id"`
	PeerURLs   []string `json:"peerURLs"`
	IsLearner  bool     `json:"isLearner,omitempty"`
	Name       string   `json:"name,omitempty"`
	ClientURLs []string `json:"clientURLs,omitempty"`
}

// downgradeJSON is the JSON form in which etcd stores whether a downgrade is enabled, and its target version.
type downgradeJSON struct {
	TargetVersion string `json:"target-version"`
	Enabled       bool   `json:"enabled"`
}

// StorageVersionForCluster returns the etcd storage version to record in a snapshot of a cluster with the
// given cluster version. A cluster that is being downgraded to v3.6 has storage version 3.6; the snapshot
// files do not differ otherwise.
func StorageVersionForCluster(cluster string) string {
	if strings.HasPrefix(cluster, "3.6.") {
		return "3.6.0"
	}
	return StorageVersion
}

func clusterBucketRows(s *state.Snapshot) ([]bucketRow, error) {
	var puts []bucketRow
	if v := s.Cluster.Version; v != "" {
		puts = append(puts, bucketRow{clusterBucketName, clusterVersionKey, []byte(v)})
	}
	if target := s.Cluster.DowngradeTargetVersion; target != "" {
		v, err := json.Marshal(downgradeJSON{TargetVersion: target, Enabled: true})
		if err != nil {
			return nil, fmt.Errorf("encode downgrade: %w", err)
		}
		puts = append(puts, bucketRow{clusterBucketName, downgradeKey, v})
	}
	for _, m := range s.Cluster.Members {
		v, err := json.Marshal(memberJSON{ID: m.ID, PeerURLs: m.PeerURLs, IsLearner: m.Learner, Name: m.Name, ClientURLs: m.ClientURLs})
		if err != nil {
			return nil, fmt.Errorf("encode member %x: %w", m.ID, err)
		}
		puts = append(puts, bucketRow{membersBucketName, memberKey(m.ID), v})
	}
	for _, id := range s.Cluster.RemovedMemberIDs {
		puts = append(puts, bucketRow{membersRemovedBucketName, memberKey(id), []byte("removed")})
	}
	for _, a := range s.Cluster.Alarms {
		k, err := proto.Marshal(a)
		if err != nil {
			return nil, fmt.Errorf("encode alarm: %w", err)
		}
		puts = append(puts, bucketRow{alarmBucketName, k, nil})
	}
	return puts, nil
}

func memberKey(id uint64) []byte { return strconv.AppendUint(nil, id, 16) }

func encodeUint64(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }

// appendRevision appends a main revision with sub-revision 0 to b, in etcd's encoding.
func appendRevision(b []byte, main int64) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(main))
	return binary.BigEndian.AppendUint64(append(b, '_'), 0)
}

// parseMainRevision decodes the main revision from an encoded revision or from a key of the key bucket.
func parseMainRevision(b []byte) (int64, error) {
	tombstone := len(b) == encodedRevisionBytes+1 && b[encodedRevisionBytes] == 't'
	validLength := len(b) == encodedRevisionBytes || tombstone
	if !validLength || b[8] != '_' {
		return 0, fmt.Errorf("revision %x is malformed: %w", b, engine.ErrCorrupt)
	}
	main := int64(binary.BigEndian.Uint64(b))
	if main < 0 {
		return 0, fmt.Errorf("revision %x is out of bounds: %w", b, engine.ErrCorrupt)
	}
	return main, nil
}

// These are the field numbers of leasepb.Lease.
const (
	leaseFieldID           protowire.Number = 1
	leaseFieldTTL          protowire.Number = 2
	leaseFieldRemainingTTL protowire.Number = 3
)

func leaseKey(id lease.ID) []byte { return encodeUint64(uint64(id)) }

func appendLease(b []byte, l lease.Lease) []byte {
	b = protowire.AppendVarint(protowire.AppendTag(b, leaseFieldID, protowire.VarintType), uint64(l.ID))
	b = protowire.AppendVarint(protowire.AppendTag(b, leaseFieldTTL, protowire.VarintType), uint64(l.TTLSeconds))
	if l.RemainingTTLSeconds != 0 {
		b = protowire.AppendVarint(protowire.AppendTag(b, leaseFieldRemainingTTL, protowire.VarintType), uint64(l.RemainingTTLSeconds))
	}
	return b
}

// parseLease decodes a row of the lease bucket.
func parseLease(key, value []byte) (l lease.Lease, err error) {
	for rest := value; len(rest) > 0; {
		field, kind, n := protowire.ConsumeTag(rest)
		if n < 0 {
			return l, fmt.Errorf("lease %x: %w: %w", key, protowire.ParseError(n), engine.ErrCorrupt)
		}
		rest = rest[n:]
		if n = protowire.ConsumeFieldValue(field, kind, rest); n < 0 {
			return l, fmt.Errorf("lease %x: %w: %w", key, protowire.ParseError(n), engine.ErrCorrupt)
		}
		if v, m := protowire.ConsumeVarint(rest); kind == protowire.VarintType && m > 0 {
			switch field {
			case leaseFieldID:
				l.ID = lease.ID(v)
			case leaseFieldTTL:
				l.TTLSeconds = int64(v)
			case leaseFieldRemainingTTL:
				l.RemainingTTLSeconds = int64(v)
			}
		}
		rest = rest[n:]
	}
	if l.ID == 0 || string(leaseKey(l.ID)) != string(key) || l.TTLSeconds > lease.MaxTTLSeconds {
		return l, fmt.Errorf("lease %x: invalid row with ID %x and a TTL of %d seconds: %w", key, int64(l.ID),
			l.TTLSeconds, engine.ErrCorrupt)
	}
	l.TTLSeconds = max(l.TTLSeconds, 1)
	return l.WithCheckpoint(l.RemainingTTLSeconds), nil
}
