package member

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

// recordStore is a fake KV server with the Range and Txn requests that RestoreRecorder sends.
type recordStore struct {
	pb.UnimplementedKVServer
	values sync.Map
}

func (s *recordStore) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	out := &pb.RangeResponse{}
	if value, ok := s.values.Load(string(r.Key)); ok {
		out.Kvs = []*mvccpb.KeyValue{{Value: []byte(value.(string))}}
	}
	return out, nil
}

func (s *recordStore) Txn(_ context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	put := r.Success[0].GetRequestPut()
	s.values.Store(string(put.Key), string(put.Value))
	return &pb.TxnResponse{Succeeded: true}, nil
}

func TestRestoreRecords(t *testing.T) {
	stored, err := os.ReadFile("testdata/restores1.txt")
	if err != nil {
		t.Fatal(err)
	}
	const oldest, newest = "restore/from-etcd/9f2c41d7", "restore/back/03be77a0"
	store, g := &recordStore{}, grpc.NewServer()
	pb.RegisterKVServer(g, store)
	e, endpoints := NewEtcdClient(Options{}), []string{serveWith(t, &server{}, g)}
	record := func(request string) {
		t.Helper()
		if err := e.RecordRestore(t.Context(), endpoints, "blue", request); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(keyspace, request string, want bool) {
		t.Helper()
		if got, err := e.IsRestoreRecorded(t.Context(), endpoints, keyspace, request); got != want || err != nil {
			t.Errorf("%s of %s: got %t, %v, want %t", request, keyspace, got, err, want)
		}
	}

	record(oldest)
	record(newest)
	record(oldest)
	if got, _ := store.values.Load("/metastore.io/v1/restores/blue"); got != string(stored) {
		t.Errorf("stored %q, want %q", got, stored)
	}
	expect("blue", oldest, true)
	expect("green", oldest, false)
	for i := range maxRestoreRecords - 1 {
		record(fmt.Sprint("restore/r/", i))
	}
	expect("blue", oldest, false)
	expect("blue", newest, true)

	if _, err := e.IsRestoreRecorded(t.Context(), []string{serve(t, &server{})}, "blue", newest); err == nil {
		t.Error("a failed read counts as no record")
	}
}
