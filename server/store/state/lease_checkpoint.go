package state

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/lease"
)

// NewLeaseCheckpointCommand returns the command that stores the remaining TTLs which the leader of the given term
// measured. In an entry of another term, whose leader may have renewed the leases, it only clears checkpoints.
// Clearing is always safe, because it can only delay an expiry.
//
//	+---------+---------+------------------------------------------------------------+
//	| term    | count   | count times: lease ID (8 B, BE), remaining TTL in seconds  |
//	| 8 B, BE | uvarint | (8 B, BE; 0 clears the checkpoint)                         |
//	+---------+---------+------------------------------------------------------------+
func NewLeaseCheckpointCommand(term uint64, checkpoints []lease.Checkpoint) Command {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 8+binary.MaxVarintLen32+16*len(checkpoints)), term)
	b = binary.AppendUvarint(b, uint64(len(checkpoints)))
	for _, c := range checkpoints {
		b = binary.BigEndian.AppendUint64(b, uint64(c.ID))
		b = binary.BigEndian.AppendUint64(b, uint64(c.RemainingTTLSeconds))
	}
	return Command{Kind: KindLeaseCheckpoint, Body: b}
}

// decodeLeaseCheckpoint is the inverse of NewLeaseCheckpointCommand.
func decodeLeaseCheckpoint(data []byte) (term uint64, checkpoints []lease.Checkpoint, err error) {
	d := decoder{remaining: data}
	term = d.readUint64()
	for n := d.readListLen(16); n > 0; n-- {
		checkpoints = append(checkpoints, lease.Checkpoint{ID: lease.ID(d.readUint64()), RemainingTTLSeconds: int64(d.readUint64())})
	}
	return term, checkpoints, d.checkFullyRead()
}

// applyLeaseCheckpoint ignores alarms, as etcd does, because keep-alives depend on it.
func (a *applier) applyLeaseCheckpoint(body []byte) (proto.Message, error) {
	term, checkpoints, err := decodeLeaseCheckpoint(body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformedCommand, err)
	}
	for _, c := range checkpoints {
		if term == a.entryTerm || c.RemainingTTLSeconds == 0 {
			a.leases.ApplyCheckpoint(a.engineBatch, c)
		}
	}
	return &pb.LeaseCheckpointResponse{Header: a.newResponseHeader()}, nil
}
