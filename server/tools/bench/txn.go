package bench

import (
	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func txnScenarios() []Scenario {
	return []Scenario{
		{
			Name: "txn", ShortHelp: "Compare and swap: write a key if its mod revision is unchanged",
			newRunner: func(r *benchmarkRun) scenarioRunner {
				return &closedLoopScenario{
					run: r, workload: casWorkload{r}, opKindNames: []string{"swap"},
					preloadKeyCount: r.config.DistinctKeyCount, keysExclusivePerWorker: true,
				}
			},
		},
		{
			Name: "txn-mixed", ShortHelp: "Run transactions that read or write one key",
			addFlagFuncs: func(c *Config) []func(*pflag.FlagSet) {
				return []func(*pflag.FlagSet){c.addKeyOrderFlags, c.addReadWriteMixFlags}
			},
			newRunner: func(r *benchmarkRun) scenarioRunner {
				return &closedLoopScenario{
					run: r, workload: mixedTxnWorkload{r}, opKindNames: []string{"read", "write"},
					preloadKeyCount: r.config.DistinctKeyCount,
				}
			},
		},
	}
}

// pickKeyOwnedByWorker chooses a random key with an index below n from those that only this worker writes. n must
// be at least the number of workers.
func (r *benchmarkRun) pickKeyOwnedByWorker(s *worker, n int) {
	workers := r.config.InFlightRequests
	// A worker owns the keys whose index modulo the number of workers equals its ID. Count those keys.
	own := (n - s.id + workers - 1) / workers
	s.keyIndex = s.id + workers*s.rng.IntN(own)
	s.keyBuf = r.dataset.appendKey(s.keyBuf[:0], s.keyIndex)
}

// casWorkload runs compare-and-swap transactions on keys that have no other writer, so every transaction must
// succeed.
type casWorkload struct{ run *benchmarkRun }

func (w casWorkload) prepareNextRequest(s *worker) bool {
	w.run.pickKeyOwnedByWorker(s, w.run.config.DistinctKeyCount)
	w.prepareCompareAndSwap(s)
	return true
}

// prepareCompareAndSwap prepares a compare-and-swap, which is also how Kubernetes updates an object.
func (w casWorkload) prepareCompareAndSwap(s *worker) {
	s.prepareConditionalTxn(w.run.modRevByKeyIndex[s.keyIndex], &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: s.keyBuf, Value: w.run.dataset.valueForNthWrite(s.keyIndex, 0)},
	}})
}

// prepareConditionalTxn prepares a transaction that runs op if the mod revision of the worker's key equals
// revision, and otherwise reads the key.
func (s *worker) prepareConditionalTxn(revision int64, op *pb.RequestOp) {
	s.rpcMethod = pb.KV_Txn_FullMethodName
	s.reply = &pb.TxnResponse{}
	s.request = &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Target: pb.Compare_MOD, Result: pb.Compare_EQUAL, Key: s.keyBuf,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
		}},
		Success: []*pb.RequestOp{op},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: s.keyBuf}}}},
	}
}

func (w casWorkload) checkResponse(s *worker) error {
	reply := s.reply.(*pb.TxnResponse)
	if !reply.Succeeded || len(reply.Responses) != 1 || reply.Responses[0].GetResponsePut() == nil {
		return newBadResponseError("compare-and-swap failed on a key that has no other writer")
	}
	w.run.modRevByKeyIndex[s.keyIndex] = reply.Header.GetRevision()
	return s.checkHeaderRevision(reply.Header, true)
}

const (
	opKindRead = iota
	opKindWrite
)

type mixedTxnWorkload struct{ run *benchmarkRun }

func (m mixedTxnWorkload) prepareNextRequest(s *worker) bool {
	m.run.pickKey(s)
	s.rpcMethod = pb.KV_Txn_FullMethodName
	s.reply = &pb.TxnResponse{}
	s.opKind = opKindWrite
	op := &pb.RequestOp{
		Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: s.keyBuf, Value: m.run.dataset.valueForNthWrite(s.keyIndex, 0)}},
	}
	if s.rng.IntN(100) < m.run.config.ReadPercent {
		s.opKind = opKindRead
		op = &pb.RequestOp{
			Request: &pb.RequestOp_RequestRange{
				RequestRange: &pb.RangeRequest{Key: s.keyBuf, Serializable: m.run.config.SerializableReads},
			},
		}
	}
	s.request = &pb.TxnRequest{Success: []*pb.RequestOp{op}}
	return true
}

func (m mixedTxnWorkload) checkResponse(s *worker) error {
	reply := s.reply.(*pb.TxnResponse)
	if err := s.checkHeaderRevision(reply.Header, s.opKind == opKindWrite); err != nil {
		return err
	}
	if !reply.Succeeded || len(reply.Responses) != 1 {
		return newBadResponseError("an unconditional transaction did not succeed")
	}
	if s.opKind == opKindWrite {
		return nil
	}
	rows := reply.Responses[0].GetResponseRange()
	if rows.GetCount() != 1 || len(rows.Kvs) != 1 {
		return newBadResponseError("a key that was written is missing")
	}
	return verifyBytes("the value", rows.Kvs[0].Value, m.run.dataset.valueForNthWrite(s.keyIndex, 0))
}
