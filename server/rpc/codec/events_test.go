package codec

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/watch"
)

// Watch events that are encoded once for all watchers decode to the same message as an ordinary
// WatchResponse.
func TestSharedEventsOnTheWire(t *testing.T) {
	events := func(revs ...int64) (list []*mvccpb.Event) {
		for _, rev := range revs {
			list = append(list, &mvccpb.Event{
				Type: mvccpb.Event_EventType(rev % 2), Kv: &mvccpb.KeyValue{Key: []byte("k"), ModRevision: rev},
			})
		}
		return list
	}
	for _, want := range []*pb.WatchResponse{
		{Header: &pb.ResponseHeader{}, Events: events(2)},
		{
			Header:  &pb.ResponseHeader{ClusterId: 1 << 63, MemberId: 7, Revision: 1 << 40, RaftTerm: 300},
			WatchId: 1<<63 - 1, Events: events(5, 6, 7),
		},
		{Header: &pb.ResponseHeader{ClusterId: 1, Revision: 1}, WatchId: 128, Events: events(8, 9)},
	} {
		last := len(want.Events) - 1
		coded := &WatchEventsResponse{
			Header: want.Header, WatchID: want.WatchId,
			Parts: []*watch.SharedEvents{{List: want.Events[:last]}, {List: want.Events[last:]}},
		}
		b, err := New().Marshal(coded)
		if err != nil {
			t.Fatal(err)
		}
		got := &pb.WatchResponse{}
		if err := proto.Unmarshal(b.Materialize(), got); err != nil || !proto.Equal(got, want) {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
}
