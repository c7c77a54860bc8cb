package rpc

import (
	"bytes"
	"context"
	"math"
	"time"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/txn"
	"metastore.io/metastore/server/sys/pace"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// firstChunkKeys is the maximum number of keys in the first chunk of a RangeStream.
const firstChunkKeys = 10

// RangeStream streams a range in chunks of about MaxRequestBytes, all read at the same revision. Only the
// last chunk has a header, which carries the store's revision at the start of the stream. The Count and More
// fields of the last chunk describe the whole range.
func (s *kvServer) RangeStream(r *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	if err := requests.CheckRangeStream(r); err != nil {
		return err
	}
	s.metrics.ranges.Add(1)
	if _, err := s.readState(stream.Context(), r.Serializable); err != nil {
		return err
	}
	authz, err := s.authorizeRange(stream.Context(), r.Key, r.RangeEnd)
	if err != nil {
		return err
	}
	c := rangeStreamer{s: s.Server, ctx: stream.Context(), recheck: authz.recheck, key: r.Key, end: r.RangeEnd, rev: r.Revision, remaining: r.Limit,
		options: &pb.RangeRequest{KeysOnly: r.KeysOnly, SortTarget: r.SortTarget}}
	c.pacer = pace.NewLingering(budget.ReadCPUShare, s.activity)
	if c.remaining <= 0 {
		c.remaining = math.MaxInt64
	}
	c.limit = firstChunkKeys
	if r.Limit < 0 {
		c.limit = 0 // send everything in one chunk, as etcd does
	}
	respond := c.sendAll
	if r.CountOnly {
		respond = c.sendCount
	}
	return respond(stream.SendMsg)
}

// rangeStreamer tracks the progress of one RangeStream RPC.
type rangeStreamer struct {
	s   *Server
	ctx context.Context // the context of the RPC
	// recheck revalidates the caller's permission before each chunk is sent (see Server.authorize).
	recheck  func() error
	key, end []byte // the part of the range that has not been sent
	rev      int64  // the revision of all chunks; 0 before the first read
	// options holds the KeysOnly and SortTarget fields of the request. As in etcd, each chunk is sorted
	// separately.
	options   *pb.RangeRequest
	limit     int64 // maximum number of keys in the next chunk; 0 means no limit
	remaining int64 // keys left until the request's limit is reached
	sent      int64
	// pacer yields to other requests between chunks.
	pacer *pace.Pacer
	// headerRev is the store's revision when the stream began.
	headerRev int64
}

// read reads up to limit keys from the unsent part of the range, or only counts that part if countOnly is
// set. Counting at an old revision visits every key, so reads of chunks skip the count.
func (c *rangeStreamer) read(d *budget.Reservation, limit int64, countOnly bool) (*pb.RangeResponse, error) {
	// A Raft snapshot may have replaced the state since the last chunk. The new state either still has the
	// revision or reports that it is compacted.
	read := c.s.backend.Keyspace().RangeWithoutCount
	if countOnly {
		read = c.s.backend.Keyspace().RangeWithin
	}
	resp, err := read(&pb.RangeRequest{
		Key: c.key, RangeEnd: c.end, Revision: c.rev, Limit: limit,
		KeysOnly: txn.ReadsKeysOnly(c.options) && !countOnly, CountOnly: countOnly,
	}, d.Grow)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if c.rev == 0 {
		c.rev = resp.Header.Revision
	}
	return resp, nil
}

// sendCount responds to a CountOnly request.
func (c *rangeStreamer) sendCount(send func(any) error) error {
	resp, err := c.read(nil, 0, true)
	if err == nil {
		err = c.recheck()
	}
	if err != nil {
		return err
	}
	out := &pb.RangeResponse{Header: c.s.headerAt(resp.Header.Revision), Count: resp.Count}
	return send(&pb.RangeStreamResponse{RangeResponse: out})
}

// sendAll sends all chunks.
func (c *rangeStreamer) sendAll(send func(any) error) error {
	for {
		if err := c.s.tenant.throttleStream(c.ctx); err != nil {
			return err
		}
		begin := time.Now()
		last, err := c.sendChunk(send)
		if err != nil || last {
			return err
		}
		if err := sleep(c.ctx, c.pacer.After(time.Since(begin))); err != nil {
			return err
		}
	}
}

// sendChunk reads and sends the next chunk. The chunk counts against the response budget until it has been
// written to the connection.
func (c *rangeStreamer) sendChunk(send func(any) error) (last bool, err error) {
	d := c.s.newReservation(c.ctx, c.s.responseBudget)
	out, last, err := c.nextChunk(&d)
	if err == nil {
		err = c.recheck()
	}
	if err != nil {
		d.Release()
		return false, err
	}
	size := proto.Size(out)
	if err := send(codec.WithReservation(out, nil, &d)); err != nil {
		return false, err
	}
	c.limit = nextChunkKeys(c.limit, size, c.s.opts.MaxRequestBytes)
	if api := c.s.tenant; api != nil {
		api.policy().ChargeResponse(int64(size))
	}
	return last, nil
}

// nextChunk reads the next chunk.
func (c *rangeStreamer) nextChunk(d *budget.Reservation) (m *pb.RangeStreamResponse, last bool, err error) {
	c.limit = min(c.limit, c.remaining)
	resp, err := c.read(d, c.limit, false)
	if err != nil {
		return nil, false, err
	}
	if c.headerRev == 0 {
		c.headerRev = resp.Header.Revision
	}
	n := int64(len(resp.Kvs))
	if resp.More {
		c.key = append(bytes.Clone(resp.Kvs[n-1].Key), 0)
	}
	resp.Kvs = txn.SortAndStrip(resp.Kvs, c.options)
	c.sent += n
	c.remaining -= n
	out := &pb.RangeResponse{Kvs: resp.Kvs}
	last = !resp.More || c.remaining == 0
	if last {
		out.Header, out.More = c.s.headerAt(c.headerRev), resp.More
		if out.Count, err = c.totalKeys(resp.More); err != nil {
			return nil, false, err
		}
	}
	return &pb.RangeStreamResponse{RangeResponse: out}, last, nil
}

// totalKeys returns the number of keys in the whole range. more indicates that keys remain after the last
// chunk.
func (c *rangeStreamer) totalKeys(more bool) (int64, error) {
	if !more {
		return c.sent, nil
	}
	rest, err := c.read(nil, 0, true)
	if err != nil {
		return 0, err
	}
	return c.sent + rest.Count, nil
}

// nextChunkKeys adapts the number of keys per chunk to the target size. It doubles the number if the last
// chunk was below half the target, and halves it if the chunk was above twice the target.
func nextChunkKeys(keys int64, gotBytes, wantBytes int) int64 {
	switch {
	case gotBytes < wantBytes/2:
		return keys * 2
	case gotBytes > wantBytes*2:
		return max(keys/2, 1)
	}
	return keys
}
