package service

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/sys/pace"
)

// A RangeStream does not include writes that were made after it started.
func TestRangeStreamIsOneRevision(t *testing.T) {
	s, store := newTestKeyspace(t)
	ctx := t.Context()
	for i := range 30 {
		store.Put(fmt.Sprintf("k%02d", i), "old")
	}
	var refusal error // the error that recheckPermission returns
	c := rangeStreamer{
		server: s, ctx: ctx, recheckPermission: func() error { return refusal }, nextKey: []byte("k"),
		rangeEnd: []byte("l"), remainingKeyCount: 1 << 40, chunkRequestOptions: &pb.RangeRequest{},
	}
	c.chunkKeyLimit, c.pacer = firstRangeChunkMaxKeys, pace.New()
	var last *pb.RangeResponse
	total := 0
	err := c.sendAllChunks(func(m any) error {
		r := &pb.RangeStreamResponse{} // decode the message, because its key-value pairs are already encoded
		encoded, err := proto.Marshal(m.(proto.Message))
		if err := errors.Join(err, proto.Unmarshal(encoded, r)); err != nil {
			return err
		}
		for _, kv := range r.RangeResponse.Kvs {
			if !bytes.Equal(kv.Value, []byte("old")) {
				t.Errorf("%s is %s", kv.Key, kv.Value)
			}
			total++
		}
		last = r.RangeResponse
		store.Put("k29", "new")
		return nil
	})
	if err != nil || total != 30 || last.Count != 30 || last.Header.Revision != 31 {
		t.Errorf("%d pairs, last chunk %v, %v", total, last.Header, err)
	}
	// Key-value pairs that were read before users or roles changed are not sent.
	refusal = rpctypes.ErrGRPCAuthOldRevision
	for name, answer := range map[string]func(func(any) error) error{"chunks": c.sendAllChunks, "the count": c.sendCount} {
		if err := answer(func(any) error { t.Errorf("%s: sent", name); return nil }); !errors.Is(err, refusal) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
