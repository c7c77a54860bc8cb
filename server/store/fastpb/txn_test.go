package fastpb

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// kubernetesTxns returns encoded transactions of the shapes that Kubernetes sends.
func kubernetesTxns(t testing.TB) (bodies [][]byte) {
	key := []byte("/registry/pods/a")
	write := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte("v"), Lease: 7}}}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}
	for _, c := range []*pb.Compare{
		{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}},
		{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: 1 << 40}},
		{Key: key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: -1}},
		{Key: key, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Version{}},
	} {
		for _, failure := range [][]*pb.RequestOp{nil, {read}} {
			body, err := proto.Marshal(&pb.TxnRequest{Compare: []*pb.Compare{c}, Success: []*pb.RequestOp{write}, Failure: failure})
			if err != nil {
				t.Fatal(err)
			}
			bodies = append(bodies, body)
		}
	}
	return bodies
}

func TestKubernetesTxnsUseFastPath(t *testing.T) {
	for _, body := range kubernetesTxns(t) {
		if !new(singleCompareTxn).decode(body) {
			t.Errorf("%x is left to protobuf", body)
		}
	}
}

func decodesAsProtobuf(t *testing.T, body []byte) {
	t.Helper()
	want := new(pb.TxnRequest)
	wantErr := proto.Unmarshal(body, want)
	if got, err := DecodeTxn(body); (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
		t.Fatalf("%x gives %v, %v; want %v, %v", body, got, err, want, wantErr)
	}
}

// Members of all versions must decode a transaction identically, even an unusually encoded one.
func TestMutatedTxnsDecodeLikeProtobuf(t *testing.T) {
	for _, body := range kubernetesTxns(t) {
		for i, was := range body {
			decodesAsProtobuf(t, body[:i])
			for b := range 256 {
				body[i] = byte(b)
				decodesAsProtobuf(t, body)
			}
			body[i] = was
		}
	}
}

func FuzzDecodeTxn(f *testing.F) {
	for _, body := range kubernetesTxns(f) {
		f.Add(body)
	}
	f.Fuzz(decodesAsProtobuf)
}
