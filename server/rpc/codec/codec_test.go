package codec

import (
	"math"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

func encoded(t testing.TB, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Responses that are encoded by hand decode to the same messages as those encoded by the protobuf library.
func TestSmallResponsesOnTheWire(t *testing.T) {
	header := &pb.ResponseHeader{ClusterId: math.MaxUint64, MemberId: 7, Revision: math.MaxInt64, RaftTerm: 300}
	pairs := []*mvccpb.KeyValue{{Key: []byte("k"), Value: []byte("v"), ModRevision: 3}}
	withEncodedPairs := &pb.RangeResponse{Header: header, More: true, Count: 9}
	withEncodedPairs.ProtoReflect().SetUnknown(encoded(t, &pb.RangeResponse{Kvs: pairs}))
	for _, sent := range []proto.Message{
		&pb.LeaseKeepAliveResponse{Header: header, ID: -1, TTL: 60},
		&pb.LeaseKeepAliveResponse{Header: header, ID: 128},
		&pb.PutResponse{Header: header},
		&pb.RangeResponse{Header: header},
		&pb.RangeResponse{Header: header, Kvs: pairs, Count: 1},
		withEncodedPairs,
	} {
		got, want := sent.ProtoReflect().New().Interface(), sent.ProtoReflect().New().Interface()
		b, small := New().AppendSmallResponse(nil, sent)
		if !small || proto.Unmarshal(b, got) != nil || proto.Unmarshal(encoded(t, sent), want) != nil || !proto.Equal(got, want) {
			t.Errorf("got %v, small: %t; want %v", got, small, want)
		}
	}
}

// A RangeRequest that is reused for decoding keeps no fields of the previous request.
func FuzzDecodeRange(f *testing.F) {
	for _, r := range []*pb.RangeRequest{
		{}, {Key: []byte("k")}, {Key: []byte("k"), Serializable: true}, {Key: []byte("k"), Serializable: true, KeysOnly: true},
	} {
		b := encoded(f, r)
		f.Add(b)
		f.Add(b[:max(len(b)-1, 0)])
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		got, want := &pb.RangeRequest{Key: []byte("before"), Limit: 1, Serializable: true}, new(pb.RangeRequest)
		err, wantErr := DecodeRangeRequest(message, got), proto.Unmarshal(message, want)
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
			t.Fatalf("%x gives %v, %v; want %v, %v", message, got, err, want, wantErr)
		}
	})
}
