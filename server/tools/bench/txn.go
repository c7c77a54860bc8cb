package bench

import (
	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func txnScenarios() []Scenario {
	return []Scenario{
		{
			Name: "txn", Short: "Compare and swap: write a key if its mod revision is unchanged",
			create: func(r *run) scenario {
				return &closedLoopScenario{r: r, workload: casWorkload{r}, names: []string{"swap"}, preloadKeys: r.config.KeySpace, exclusiveKeys: true}
			},
		},
		{
			Name: "txn-mixed", Short: "Run transactions that read or write one key",
			flags: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.orderFlags, c.mixFlags} },
			create: func(r *run) scenario {
				return &closedLoopScenario{r: r, workload: mixedTxnWorkload{r}, names: []string{"read", "write"}, preloadKeys: r.config.KeySpace}
			},
		},
	}
}

// pickExclusiveKey chooses one of the first n keys that only this worker writes. n must be at least the
// number of workers.
func (r *run) pickExclusiveKey(s *worker, n int) {
	workers := r.config.InFlight
	own := (n - s.id + workers - 1) / workers // number of keys with key % workers == id
	s.key = s.id + workers*s.rng.IntN(own)
	s.keyBytes = r.data.key(s.keyBytes[:0], s.key)
}

// casWorkload runs compare-and-swap transactions on keys that have no other writer, so every transaction must
// succeed.
type casWorkload struct{ r *run }

func (w casWorkload) next(s *worker) bool {
	w.r.pickExclusiveKey(s, w.r.config.KeySpace)
	w.swap(s)
	return true
}

// swap prepares a compare-and-swap, which is also how Kubernetes updates an object.
func (w casWorkload) swap(s *worker) {
	s.prepareConditionalTxn(w.r.revisions[s.key], &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: s.keyBytes, Value: w.r.data.value(s.key, 0)},
	}})
}

// prepareConditionalTxn prepares a transaction that runs op if the mod revision of the worker's key equals
// revision, and otherwise reads the key.
func (s *worker) prepareConditionalTxn(revision int64, op *pb.RequestOp) {
	s.method, s.reply = pb.KV_Txn_FullMethodName, &pb.TxnResponse{}
	s.request = &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Target: pb.Compare_MOD, Result: pb.Compare_EQUAL, Key: s.keyBytes,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
		}},
		Success: []*pb.RequestOp{op},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: s.keyBytes}}}},
	}
}

func (w casWorkload) check(s *worker) error {
	reply := s.reply.(*pb.TxnResponse)
	if !reply.Succeeded || len(reply.Responses) != 1 || reply.Responses[0].GetResponsePut() == nil {
		return badResponse("compare-and-swap failed on a key that has no other writer")
	}
	w.r.revisions[s.key] = reply.Header.GetRevision()
	return s.checkHeader(reply.Header, true)
}

const (
	kindRead = iota
	kindWrite
)

type mixedTxnWorkload struct{ r *run }

func (m mixedTxnWorkload) next(s *worker) bool {
	m.r.pickKey(s)
	s.method, s.reply, s.kind = pb.KV_Txn_FullMethodName, &pb.TxnResponse{}, kindWrite
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: s.keyBytes, Value: m.r.data.value(s.key, 0)}}}
	if s.rng.IntN(100) < m.r.config.ReadPercent {
		s.kind = kindRead
		op = &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: s.keyBytes, Serializable: m.r.config.Serializable}}}
	}
	s.request = &pb.TxnRequest{Success: []*pb.RequestOp{op}}
	return true
}

func (m mixedTxnWorkload) check(s *worker) error {
	reply := s.reply.(*pb.TxnResponse)
	if err := s.checkHeader(reply.Header, s.kind == kindWrite); err != nil {
		return err
	}
	if !reply.Succeeded || len(reply.Responses) != 1 {
		return badResponse("an unconditional transaction did not succeed")
	}
	if s.kind == kindWrite {
		return nil
	}
	rows := reply.Responses[0].GetResponseRange()
	if rows.GetCount() != 1 || len(rows.Kvs) != 1 {
		return badResponse("a key that was written is missing")
	}
	return verifyBytes("the value", rows.Kvs[0].Value, m.r.data.value(s.key, 0))
}
