package service

import (
	"context"
	"errors"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

// firstRangeChunkMaxKeys is the maximum number of keys in the first chunk of a RangeStream.
const firstRangeChunkMaxKeys = 10

// errChunkTooLarge aborts the read of a chunk that must be read again with fewer keys.
var errChunkTooLarge = errors.New("rpc: the chunk exceeds its size limit")

// RangeStream streams a range in chunks of about MaxRequestBytes, and at most twice that unless a chunk has
// a single key. All chunks are read at the same revision. Only the last chunk has a header, which carries the
// store's revision at the start of the stream. The Count and More fields of the last chunk describe the whole
// range.
func (s *kvServer) RangeStream(r *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	if err := requests.CheckRangeStream(r); err != nil {
		return err
	}
	s.RangeCount.Add(1)
	if _, err := s.KeyspaceForRead(stream.Context(), r.Serializable); err != nil {
		return err
	}
	grant, err := s.authorizer.AuthorizeRange(stream.Context(), r.Key, r.RangeEnd)
	if err != nil {
		return err
	}
	c := rangeStreamer{server: s.Keyspace, ctx: stream.Context(), recheckPermission: grant.RecheckAuthRevision,
		nextKey: r.Key, rangeEnd: r.RangeEnd, readRev: r.Revision, remainingKeyCount: r.Limit,
		chunkRequestOptions: &pb.RangeRequest{KeysOnly: r.KeysOnly, SortTarget: r.SortTarget}}
	c.pacer = pace.New()
	if c.remainingKeyCount <= 0 {
		c.remainingKeyCount = math.MaxInt64
	}
	c.chunkKeyLimit = firstRangeChunkMaxKeys
	if r.Limit < 0 {
		c.chunkKeyLimit = 0 // send everything in one chunk, as etcd does, if it fits
	}
	respond := c.sendAllChunks
	if r.CountOnly {
		respond = c.sendCount
	}
	return respond(stream.SendMsg)
}

// rangeStreamer tracks the progress of one RangeStream RPC.
type rangeStreamer struct {
	server *Keyspace
	ctx    context.Context // the context of the RPC
	// recheckPermission returns an error if users or roles have changed since the caller was authorized. It
	// is called before each chunk is sent.
	recheckPermission func() error
	nextKey, rangeEnd []byte // the part of the range that has not been sent
	readRev           int64  // the revision at which all chunks are read; 0 until the first read
	// chunkRequestOptions holds the KeysOnly and SortTarget fields of the request. As in etcd, each chunk is sorted
	// separately.
	chunkRequestOptions *pb.RangeRequest
	chunkKeyLimit       int64 // maximum number of keys in the next chunk; 0 means no limit
	remainingKeyCount   int64 // keys left until the request's limit is reached
	sentKeyCount        int64
	// pacer inserts pauses between chunks while the CPUs are contended.
	pacer *pace.Pacer
	// headerRev is the store's revision when the stream began.
	headerRev int64
}

// countRemainingKeys counts the keys in the part of the range that has not been sent.
func (c *rangeStreamer) countRemainingKeys() (resp *pb.RangeResponse, err error) {
	err = c.server.readKeyspace(c.ctx, func(k *state.Keyspace) (err error) {
		r := &pb.RangeRequest{Key: c.nextKey, RangeEnd: c.rangeEnd, Revision: c.readRev, CountOnly: true}
		resp, err = k.Range(r)
		return notFoundIfDeleted(k, err)
	})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return resp, nil
}

// sendCount responds to a CountOnly request.
func (c *rangeStreamer) sendCount(send func(any) error) error {
	resp, err := c.countRemainingKeys()
	if err == nil {
		err = c.recheckPermission()
	}
	if err != nil {
		return err
	}
	out := &pb.RangeResponse{Header: c.server.newResponseHeaderAt(resp.Header.Revision), Count: resp.Count}
	return send(&pb.RangeStreamResponse{RangeResponse: out})
}

// sendAllChunks sends the range chunk by chunk. Between chunks, it waits for the keyspace's rate limit and
// pauses for other requests.
func (c *rangeStreamer) sendAllChunks(send func(any) error) error {
	for {
		if err := c.server.limits.ThrottleStream(c.ctx); err != nil {
			return err
		}
		last, err := c.sendChunk(send)
		if err != nil || last {
			return err
		}
		if c.pacer.Pause(c.ctx) != nil {
			return rpcerr.FromContext(c.ctx)
		}
	}
}

// sendChunk reads and sends the next chunk. The chunk counts against the response budget until it has been
// written to the connection.
func (c *rangeStreamer) sendChunk(send func(any) error) (last bool, err error) {
	d := c.server.newMemoryReservation(c.ctx, c.server.member.ResponseBudget)
	out, extraKVs, err := c.readNextChunk(&d)
	if err == nil {
		err = c.recheckPermission()
	}
	if err != nil {
		d.Release()
		return false, err
	}
	last = out.Header != nil
	size := protowire.SizeTag(1) + protowire.SizeBytes(proto.Size(out)+extraKVs.SizeBytes())
	if err := send(codec.WrapWithReservation(&pb.RangeStreamResponse{RangeResponse: out}, extraKVs, &d)); err != nil {
		return false, err
	}
	if size < c.server.member.MaxRequestBytes/2 {
		c.chunkKeyLimit *= 2
	}
	c.server.limits.ChargeStream(c.ctx, size)
	return last, nil
}

// readNextChunk reads the next chunk of the range, and reserves its memory in d. Only the final chunk has a
// header. The key-value pairs may already be encoded, as in state.RangeEncoded.
func (c *rangeStreamer) readNextChunk(d *budget.Reservation) (*pb.RangeResponse, codec.EncodedKVs, error) {
	c.chunkKeyLimit = min(c.chunkKeyLimit, c.remainingKeyCount)
	// Look up the keyspace for every chunk, because installing a Raft snapshot replaces its state machine.
	// The new state machine either still has the revision or reports that it is compacted.
	var res mvcc.RangeResult
	err := c.server.readKeyspace(c.ctx, func(k *state.Keyspace) (err error) {
		res, err = c.readKVsWithinSizeLimit(k, d)
		return notFoundIfDeleted(k, err)
	})
	if err != nil {
		return nil, nil, rpcerr.ToGRPC(err)
	}
	if c.readRev == 0 {
		c.readRev = res.Rev
	}
	if c.headerRev == 0 {
		c.headerRev = res.Rev
	}
	n := res.Count
	more := res.NextKey != nil
	if more {
		n = c.chunkKeyLimit
		c.nextKey = res.NextKey
	}
	c.sentKeyCount += n
	c.remainingKeyCount -= n
	out := &pb.RangeResponse{Kvs: res.KVs}
	out.ProtoReflect().SetUnknown(res.EncodedKVs)
	if !more || c.remainingKeyCount == 0 {
		out.Header = c.server.newResponseHeaderAt(c.headerRev)
		out.More = more
		if out.Count, err = c.countTotalKeys(more); err != nil {
			return nil, nil, err
		}
	}
	return out, res.MoreEncodedKVs, nil
}

// readKVsWithinSizeLimit reads the key-value pairs of the next chunk, and lowers chunkKeyLimit until they fit.
// The index does not know the sizes of values, and rows are loaded in revision order rather than key order, so
// a read that grows too large cannot be truncated. It is aborted at the limit and repeated with fewer keys.
func (c *rangeStreamer) readKVsWithinSizeLimit(k *state.Keyspace, d *budget.Reservation) (mvcc.RangeResult, error) {
	reserve := func(sizeBytes int) error {
		if c.chunkKeyLimit != 1 && d.SizeBytes()+int64(sizeBytes) > 2*int64(c.server.member.MaxRequestBytes) {
			return errChunkTooLarge
		}
		return d.Grow(sizeBytes)
	}
	for {
		d.Reset()
		res, err := k.RangeChunk(&pb.RangeRequest{
			Key: c.nextKey, RangeEnd: c.rangeEnd, Revision: c.readRev, Limit: c.chunkKeyLimit,
			KeysOnly: c.chunkRequestOptions.KeysOnly, SortTarget: c.chunkRequestOptions.SortTarget,
		}, reserve)
		switch {
		case !errors.Is(err, errChunkTooLarge):
			return res, err
		case c.chunkKeyLimit == 0:
			c.chunkKeyLimit = firstRangeChunkMaxKeys
		default:
			c.chunkKeyLimit = max(c.chunkKeyLimit/4, 1)
		}
	}
}

// countTotalKeys returns the number of keys in the whole range. more indicates that keys remain after the last
// chunk.
func (c *rangeStreamer) countTotalKeys(more bool) (int64, error) {
	if !more {
		return c.sentKeyCount, nil
	}
	rest, err := c.countRemainingKeys()
	if err != nil {
		return 0, err
	}
	return c.sentKeyCount + rest.Count, nil
}
