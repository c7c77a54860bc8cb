package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

const (
	concurrentListers = 4
	leasedKeys        = 1_000_000
	// phaseGap is the pause between two measured operations, so that one does not affect the results of the
	// next.
	phaseGap = 2 * time.Second
)

// measureHeavyOperations measures the maximum put latency during each operation that touches all of a million
// keys.
func measureHeavyOperations(ctx context.Context, c *cluster) (figures []figure, err error) {
	conn, err := c.members[0].dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	kv := pb.NewKVClient(conn)
	maintenance := pb.NewMaintenanceClient(conn)
	all := &pb.RangeRequest{Key: []byte("bench/"), RangeEnd: []byte("bench0")}
	var rev int64
	const lease = 1
	put := []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("other")}}}}
	for _, work := range []struct {
		operation string
		do        func() error
	}{
		{"nothing", func() error { time.Sleep(probeDuration); return nil }},
		{"clients that list all", func() error { return c.listRepeatedly(ctx, all) }},
		{"a hash", func() error { _, err := maintenance.HashKV(ctx, &pb.HashKVRequest{}); return err }},
		{"a snapshot", func() error { _, err := c.members[0].snapshot(ctx, io.Discard); return err }},
		{"a defragmentation", func() error { _, err := maintenance.Defragment(ctx, &pb.DefragmentRequest{}); return err }},
		{"a write that compares all", func() error {
			exist := &pb.Compare{Key: all.Key, RangeEnd: all.RangeEnd, Target: pb.Compare_VERSION, Result: pb.Compare_GREATER}
			_, err := kv.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{exist}, Success: put})
			return err
		}},
		{"a write that lists all", func() error {
			list := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: all}}
			return c.withDiscardingClient(func(kv pb.KVClient, o ...grpc.CallOption) error {
				_, err := kv.Txn(ctx, &pb.TxnRequest{Success: append(put, list)}, o...)
				return err
			})
		}},
		{"the delete of all", func() error {
			r, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: all.Key, RangeEnd: all.RangeEnd})
			rev = r.GetHeader().GetRevision()
			return err
		}},
		{"the compaction of all", func() error {
			_, err := kv.Compact(ctx, &pb.CompactionRequest{Revision: rev, Physical: true})
			return err
		}},
		{"new keys with one lease", func() error { return putLeased(ctx, conn, lease, leasedKeys, unorderedKey) }},
		{"the end of their lease", func() error {
			_, err := pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease})
			for isTimeout(err) { // etcd is still revoking the lease
				_, err = kv.Range(ctx, &pb.RangeRequest{Key: all.Key})
			}
			return err
		}},
	} {
		putLatencies, err := probeDuring(ctx, conn, grpc.EmptyCallOption{}, func() error {
			time.Sleep(phaseGap)
			defer time.Sleep(phaseGap)
			return work.do()
		})
		if err != nil {
			return nil, fmt.Errorf("measure put latency during %s: %w", work.operation, err)
		}
		figures = append(figures, maxLatencyFigure(work.operation, putLatencies))
	}
	return figures, nil
}

func unorderedKey(n int) []byte { return fmt.Appendf(nil, "leased/%08x", bits.Reverse32(uint32(n))) }

// putLeased grants a lease and puts keys that are attached to it. keys must be a multiple of 100.
func putLeased(ctx context.Context, conn *grpc.ClientConn, lease int64, keys int, key func(int) []byte) error {
	_, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: lease, TTL: 3600})
	for n := 0; n < keys && err == nil; n += 100 {
		txn := &pb.TxnRequest{}
		for i := range 100 {
			txn.Success = append(txn.Success,
				&pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key(n + i), Lease: lease}}})
		}
		_, err = pb.NewKVClient(conn).Txn(ctx, txn)
	}
	return err
}

// maxLatencyFigure returns the maximum put latency during an operation.
func maxLatencyFigure(operation string, putLatencies latencies) figure {
	return figure{"longest put beside " + operation, float64(putLatencies[len(putLatencies)-1].Microseconds()) / 1000, "ms"}
}

// discardCodec is a gRPC codec that discards responses. Decoding them would use client CPU time and delay the
// measured puts.
type discardCodec struct{ encoding.CodecV2 }

// Unmarshal implements encoding.CodecV2.
func (discardCodec) Unmarshal(mem.BufferSlice, any) error { return nil }

// withDiscardingClient runs calls on a separate connection that discards all responses.
func (c *cluster) withDiscardingClient(calls func(pb.KVClient, ...grpc.CallOption) error) error {
	conn, err := c.members[0].dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	return calls(pb.NewKVClient(conn), grpc.MaxCallRecvMsgSize(1<<30), grpc.ForceCodecV2(discardCodec{encoding.GetCodecV2(proto.Name)}))
}

// listRepeatedly lists the same range in a loop from concurrentListers clients, each with its own connection,
// for probeDuration.
func (c *cluster) listRepeatedly(ctx context.Context, all *pb.RangeRequest) error {
	ctx, cancel := context.WithTimeout(ctx, probeDuration)
	defer cancel()
	failed := make(chan error, concurrentListers)
	for range concurrentListers {
		go func() {
			err := c.withDiscardingClient(func(kv pb.KVClient, o ...grpc.CallOption) (err error) {
				for err == nil {
					_, err = kv.Range(ctx, all, o...)
				}
				return err
			})
			if ctx.Err() != nil || status.Code(err) == codes.DeadlineExceeded { // the server may see the deadline expire first
				err = nil // the measurement is over
			}
			failed <- err
		}()
	}
	var err error
	for range concurrentListers {
		err = errors.Join(err, <-failed)
	}
	return err
}
