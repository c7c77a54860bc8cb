package state

import (
	"bytes"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
)

// A command's bytes belong to the Raft log, so events, rows and responses must not alias them.
func TestPutsDoNotAliasCommands(t *testing.T) {
	m := newMachine(t)
	put := &pb.PutRequest{Key: []byte("key"), Value: []byte("value"), PrevKv: true}
	large := &pb.PutRequest{Key: []byte("large"), Value: bytes.Repeat([]byte("v"), 100_000)}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}
	cmds := []Command{command(t, KindPut, put), command(t, KindPut, large), command(t, KindTxn, txn), command(t, KindPut, put)}
	out := m.runAll(cmds...)
	for _, c := range cmds {
		clear(c.Body)
	}
	for i, want := range []*pb.PutRequest{put, large, put, put} {
		kv := out.DefaultKeyspaceEvents[i].Events[0].Kv
		if !bytes.Equal(kv.Key, want.Key) || !bytes.Equal(kv.Value, want.Value) {
			t.Errorf("event %d changed: %q", i, kv.Key)
		}
		found, err := m.KV().Range(want.Key, nil, mvcc.RangeOptions{Rev: out.DefaultKeyspaceEvents[i].Rev})
		if err != nil || len(found.KVs) != 1 || !proto.Equal(found.KVs[0], kv) {
			t.Errorf("row %d changed: %v", i, err)
		}
	}
	if prev := out.EntryResults[0].CommandResults[3].Response.(*pb.PutResponse).PrevKv; string(prev.GetValue()) != "value" {
		t.Errorf("previous value changed: %v", prev)
	}
}

// guessWrittenKey finds the key in well-formed requests, and returns nothing for malformed ones.
func TestChangedKey(t *testing.T) {
	encode := func(m proto.Message) []byte {
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	created := &pb.Compare{Target: pb.Compare_CREATE, Key: []byte("k"), TargetUnion: &pb.Compare_CreateRevision{}}
	change := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("other")}}}
	put := encode(&pb.PutRequest{Key: []byte("k"), Value: []byte("v"), Lease: 7})
	for _, c := range []struct {
		command Command
		want    string
	}{
		{Command{Kind: KindPut, Body: put}, "k"},
		{Command{Kind: KindPut, Body: put[:2]}, ""},
		{Command{Kind: KindPut, Body: encode(&pb.PutRequest{Value: []byte("v")})}, ""},
		{Command{Kind: KindTxn, Body: encode(&pb.TxnRequest{Compare: []*pb.Compare{created}, Success: []*pb.RequestOp{change}})}, "k"},
		{Command{Kind: KindTxn, Body: encode(&pb.TxnRequest{Success: []*pb.RequestOp{change}})}, ""},
		{Command{Kind: KindDeleteRange, Body: put}, ""},
	} {
		if got := guessWrittenKey(c.command); string(got) != c.want {
			t.Errorf("kind %d, %x: got %q, want %q", c.command.Kind, c.command.Body, got, c.want)
		}
	}
}
