package node

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
)

// Even if clients write through other members, a member detects that its own data has reached the quota. It
// reports that once, and only while the data grows.
func TestQuotaMonitor(t *testing.T) {
	e, err := memory.Opener{}.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m, err := state.Open(state.Options{Engine: e, Group: group})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	index := uint64(0)
	do := func(k state.CommandKind, r proto.Message) {
		t.Helper()
		body, err := proto.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		index++
		if _, err := m.Apply([]state.Entry{{Index: index, Term: 1, Commands: []state.Command{{Kind: k, Body: body}}}}); err != nil {
			t.Fatal(err)
		}
	}
	f := quotaMonitor{quotaBytes: 1 << 20}
	reached := func() bool {
		return f.shouldRaiseAlarm(m.Size().QuotaUsageBytes(), m.KV().RowBytes(), m.HasAlarm(pb.AlarmType_NOSPACE))
	}
	put := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 600<<10)}
	if do(state.KindPut, put); reached() {
		t.Error("half of the quota is enough")
	}
	if do(state.KindPut, put); !reached() {
		t.Error("all of the quota is not enough")
	}
	if reached() {
		t.Error("found again although nothing has grown")
	}
	do(state.KindAlarm, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1})
	f.lastRowBytes = 0
	if reached() {
		t.Error("found although the alarm is on")
	}
}
