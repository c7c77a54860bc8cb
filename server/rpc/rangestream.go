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

// firstChunkKeys is how many pairs the first chunk of a RangeStream may hold.
const firstChunkKeys = 10

// RangeStream answers a range in chunks of about MaxRequestBytes, all at the same revision. Only the
// last chunk has a header, with the store's revision when the stream began. Its fields count and more
// are for the whole range.
func (s *kvServer) RangeStream(r *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	if err := requests.CheckRangeStream(r); err != nil {
		return err
	}
	s.metrics.ranges.Add(1)
	if _, err := s.readable(stream.Context(), r.Serializable); err != nil {
		return err
	}
	allowed, err := s.allowRange(stream.Context(), r.Key, r.RangeEnd)
	if err != nil {
		return err
	}
	c := chunks{s: s.Server, ctx: stream.Context(), recheck: allowed.recheck, key: r.Key, end: r.RangeEnd, rev: r.Revision, left: r.Limit,
		shape: &pb.RangeRequest{KeysOnly: r.KeysOnly, SortTarget: r.SortTarget}}
	c.pacer = pace.NewCrowded(budget.ReadShare, s.served)
	if c.left <= 0 {
		c.left = math.MaxInt64
	}
	c.limit = firstChunkKeys
	if r.Limit < 0 {
		c.limit = 0 // all in one chunk, as in etcd
	}
	answer := c.send
	if r.CountOnly {
		answer = c.count
	}
	return answer(stream.SendMsg)
}

// chunks is the progress of one RangeStream.
type chunks struct {
	s   *Server
	ctx context.Context // it lives as long as the call
	// recheck checks the caller's permission again, before each chunk is sent. See Server.allow.
	recheck  func() error
	key, end []byte // the rest of the range, which is not sent yet
	rev      int64  // all chunks have this revision; 0 before the first read
	// shape says whether to send only keys, and how to sort the pairs. Each chunk is sorted by itself,
	// as in etcd.
	shape *pb.RangeRequest
	limit int64 // pairs of the next chunk; 0: all
	left  int64 // pairs that may still be sent
	sent  int64
	// pacer makes way for others between chunks.
	pacer *pace.Pacer
	// headerRev is the store's revision when the stream began.
	headerRev int64
}

// read reads the beginning of the rest. With countOnly, it only counts the pairs of the rest. At an old
// revision, counting has to look at every key, so the chunks do without it.
func (c *chunks) read(d *budget.Reservation, limit int64, countOnly bool) (*pb.RangeResponse, error) {
	// A snapshot from another member may have replaced the state since the last chunk. The new state
	// has the same revision, or says that it is compacted.
	read := c.s.b.Keyspace().RangeUncounted
	if countOnly {
		read = c.s.b.Keyspace().RangeWithin
	}
	resp, err := read(&pb.RangeRequest{
		Key: c.key, RangeEnd: c.end, Revision: c.rev, Limit: limit,
		KeysOnly: txn.ReadsKeysOnly(c.shape) && !countOnly, CountOnly: countOnly,
	}, d.Grow)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if c.rev == 0 {
		c.rev = resp.Header.Revision
	}
	return resp, nil
}

// count answers a request that only asks for the number of pairs.
func (c *chunks) count(send func(any) error) error {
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

// send sends all chunks.
func (c *chunks) send(send func(any) error) error {
	for {
		if err := c.s.keyspace.paceStream(c.ctx); err != nil {
			return err
		}
		begin := time.Now()
		last, err := c.sendChunk(send)
		if err != nil || last {
			return err
		}
		if err := pause(c.ctx, c.pacer.After(time.Since(begin))); err != nil {
			return err
		}
	}
}

// sendChunk sends the next chunk. The chunk takes memory from the budget of responses from the time
// when it is read until it is sent.
func (c *chunks) sendChunk(send func(any) error) (last bool, err error) {
	d := c.s.reservation(c.ctx, c.s.responses)
	out, last, err := c.next(&d)
	if err == nil {
		err = c.recheck()
	}
	if err != nil {
		d.Release()
		return false, err
	}
	size := proto.Size(out)
	if err := send(codec.Reserve(out, nil, &d)); err != nil {
		return false, err
	}
	c.limit = nextChunkKeys(c.limit, size, c.s.o.MaxRequestBytes)
	if api := c.s.keyspace; api != nil {
		api.rules().Charge(int64(size))
	}
	return last, nil
}

// next reads the next chunk.
func (c *chunks) next(d *budget.Reservation) (m *pb.RangeStreamResponse, last bool, err error) {
	c.limit = min(c.limit, c.left)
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
	resp.Kvs = txn.Arrange(resp.Kvs, c.shape)
	c.sent += n
	c.left -= n
	out := &pb.RangeResponse{Kvs: resp.Kvs}
	last = !resp.More || c.left == 0
	if last {
		out.Header, out.More = c.s.headerAt(c.headerRev), resp.More
		if out.Count, err = c.total(resp.More); err != nil {
			return nil, false, err
		}
	}
	return &pb.RangeStreamResponse{RangeResponse: out}, last, nil
}

// total returns the number of pairs in the whole range. more: there are pairs beyond the last chunk.
func (c *chunks) total(more bool) (int64, error) {
	if !more {
		return c.sent, nil
	}
	rest, err := c.read(nil, 0, true)
	if err != nil {
		return 0, err
	}
	return c.sent + rest.Count, nil
}

// nextChunkKeys returns the number of pairs for the next chunk, so that chunks come near the wanted
// size. It doubles the number if the last chunk had less than half of that size, and halves it if the
// chunk had more than twice that size.
func nextChunkKeys(keys int64, gotBytes, wantBytes int) int64 {
	switch {
	case gotBytes < wantBytes/2:
		return keys * 2
	case gotBytes > wantBytes*2:
		return max(keys/2, 1)
	}
	return keys
}
