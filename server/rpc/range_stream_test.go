package rpc

import (
	"errors"
	"io"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/watch"
)

// Small values raise the number of keys per chunk. The large values that follow must not make a chunk large.
func TestRangeStreamEndsChunksByBytes(t *testing.T) {
	const target = 16 << 10
	s := serve(t, Options{MaxRequestBytes: target}, watch.Options{})
	s.fill(t, "a", 200, 10)
	s.fill(t, "b", 40, target/2)
	s.fill(t, "c", 100, 10)
	kv := pb.NewKVClient(s.conn)
	for name, r := range map[string]*pb.RangeRequest{
		"small values first":    {Key: []byte("a")},
		"large values first":    {Key: []byte("b")},
		"limit in large values": {Key: []byte("a"), Limit: 230},
		"negative limit":        {Key: []byte("a"), Limit: -1},
		"decoded for sorting":   {Key: []byte("a"), SortTarget: pb.RangeRequest_MOD},
	} {
		t.Run(name, func(t *testing.T) {
			r.RangeEnd = []byte("d")
			stream, got := must[pb.KV_RangeStreamClient](t)(kv.RangeStream(t.Context(), r)), &pb.RangeResponse{}
			for {
				chunk, err := stream.Recv()
				if errors.Is(err, io.EOF) {
					break
				}
				if size := proto.Size(chunk); err != nil || size > 2*target {
					t.Fatalf("after %d keys: a chunk of %d bytes, %v", len(got.Kvs), size, err)
				}
				proto.Merge(got, chunk.RangeResponse)
			}
			if want := must[*pb.RangeResponse](t)(kv.Range(t.Context(), r)); !proto.Equal(got, want) {
				t.Errorf("got %d of %d keys, want %d of %d", len(got.Kvs), got.Count, len(want.Kvs), want.Count)
			}
		})
	}
}
