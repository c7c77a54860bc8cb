package bench

import (
	"context"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func kvScenarios() []Scenario {
	return []Scenario{
		{
			Name: "put", ShortHelp: "Write keys",
			addFlagFuncs: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.addKeyOrderFlags} },
			newRunner: func(r *benchmarkRun) scenarioRunner {
				return &closedLoopScenario{run: r, workload: putWorkload{r}, opKindNames: []string{"put"}}
			},
		},
		{
			Name: "get", ShortHelp: "Read single keys",
			addFlagFuncs: func(c *Config) []func(*pflag.FlagSet) {
				return []func(*pflag.FlagSet){c.addKeyOrderFlags, c.addReadFlags}
			},
			newRunner: func(r *benchmarkRun) scenarioRunner {
				return &closedLoopScenario{
					run: r, workload: getWorkload{r}, opKindNames: []string{"get"}, preloadKeyCount: r.config.DistinctKeyCount,
				}
			},
		},
		{
			Name: "delete", ShortHelp: "Delete single keys until none is left",
			newRunner: func(r *benchmarkRun) scenarioRunner {
				return &closedLoopScenario{
					run: r, workload: deleteWorkload{r}, opKindNames: []string{"delete"},
					preloadKeyCount: r.config.DistinctKeyCount, maxOperations: int64(r.config.DistinctKeyCount),
				}
			},
		},
	}
}

// pickKey chooses the key for the worker's next operation.
func (r *benchmarkRun) pickKey(s *worker) {
	if r.config.SequentialKeys {
		s.keyIndex = int(s.opSequenceNumber % int64(r.config.DistinctKeyCount))
	} else {
		s.keyIndex = s.rng.IntN(r.config.DistinctKeyCount)
	}
	s.keyBuf = r.dataset.appendKey(s.keyBuf[:0], s.keyIndex)
}

// rpcMessages holds a request of type Q and a response of type A, which a worker reuses for each RPC to avoid
// allocations.
type rpcMessages[Q, A any] struct {
	request Q
	reply   A
}

// reusableRPCMessages returns the request and response messages that the worker reuses for its RPCs, allocating
// them on first use.
func reusableRPCMessages[Q, A any](s *worker) *rpcMessages[Q, A] {
	if c, ok := s.workloadState.(*rpcMessages[Q, A]); ok {
		return c
	}
	c := &rpcMessages[Q, A]{}
	s.workloadState = c
	return c
}

type putWorkload struct{ run *benchmarkRun }

func (p putWorkload) prepareNextRequest(s *worker) bool {
	c := reusableRPCMessages[pb.PutRequest, pb.PutResponse](s)
	p.run.pickKey(s)
	c.request.Key = s.keyBuf
	c.request.Value = p.run.dataset.valueForNthWrite(s.keyIndex, 0)
	s.rpcMethod = pb.KV_Put_FullMethodName
	s.request = &c.request
	s.reply = &c.reply
	return true
}

func (p putWorkload) checkResponse(s *worker) error {
	return s.checkHeaderRevision(s.reply.(*pb.PutResponse).Header, true)
}

type getWorkload struct{ run *benchmarkRun }

func (g getWorkload) prepareNextRequest(s *worker) bool {
	c := reusableRPCMessages[pb.RangeRequest, pb.RangeResponse](s)
	g.run.pickKey(s)
	c.request.Key = s.keyBuf
	c.request.Serializable = g.run.config.SerializableReads
	s.rpcMethod = pb.KV_Range_FullMethodName
	s.request = &c.request
	s.reply = &c.reply
	return true
}

func (g getWorkload) checkResponse(s *worker) error {
	reply := s.reply.(*pb.RangeResponse)
	if err := s.checkHeaderRevision(reply.Header, false); err != nil {
		return err
	}
	if reply.Count != 1 || len(reply.Kvs) != 1 {
		return newBadResponseError("a key that was written is missing")
	}
	if err := verifyBytes("the key", reply.Kvs[0].Key, s.keyBuf); err != nil {
		return err
	}
	return verifyBytes("the value", reply.Kvs[0].Value, g.run.dataset.valueForNthWrite(s.keyIndex, 0))
}

type deleteWorkload struct{ run *benchmarkRun }

func (d deleteWorkload) prepareNextRequest(s *worker) bool {
	c := reusableRPCMessages[pb.DeleteRangeRequest, pb.DeleteRangeResponse](s)
	s.keyIndex = int(s.opSequenceNumber)
	s.keyBuf = d.run.dataset.appendKey(s.keyBuf[:0], s.keyIndex)
	c.request.Key = s.keyBuf
	s.rpcMethod = pb.KV_DeleteRange_FullMethodName
	s.request = &c.request
	s.reply = &c.reply
	return true
}

func (d deleteWorkload) checkResponse(s *worker) error {
	reply := s.reply.(*pb.DeleteRangeResponse)
	if reply.Deleted != 1 {
		return newBadResponseError("an existing key was not deleted")
	}
	return s.checkHeaderRevision(reply.Header, true)
}

const (
	// preloadBatchKeys and preloadBatchBytes limit each transaction that writes the initial keys, so that it
	// stays within the server's default limits on operations (128) and request size.
	preloadBatchKeys   = 100
	preloadBatchBytes  = 512 << 10
	preloadWorkerCount = 64
)

// preloadWorkload writes every key once before the measurement, in batched transactions.
type preloadWorkload struct {
	run                  *benchmarkRun
	keyCount, keysPerTxn int
}

// preloadKeys writes the first n keys of the dataset before the measurement, and records their mod revisions.
func (r *benchmarkRun) preloadKeys(ctx context.Context, n int) error {
	if n == 0 {
		return nil
	}
	r.modRevByKeyIndex = make([]int64, n)
	f := preloadWorkload{
		run: r, keyCount: n, keysPerTxn: max(1, min(preloadBatchKeys, preloadBatchBytes/(r.config.KeySizeBytes+r.config.ValueSizeBytes))),
	}
	l := &workloadLoop{workload: f, errorCounter: &r.errorCounter, maxOperations: int64((n + f.keysPerTxn - 1) / f.keysPerTxn)}
	return r.runLoop(ctx, l, preloadWorkerCount)
}

func (f preloadWorkload) prepareNextRequest(s *worker) bool {
	request := &pb.TxnRequest{}
	first := int(s.opSequenceNumber) * f.keysPerTxn
	for i := first; i < min(first+f.keysPerTxn, f.keyCount); i++ {
		put := &pb.PutRequest{Key: f.run.dataset.appendKey(nil, i), Value: f.run.dataset.valueForNthWrite(i, 0)}
		request.Success = append(request.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	s.rpcMethod = pb.KV_Txn_FullMethodName
	s.request = request
	s.reply = &pb.TxnResponse{}
	return true
}

func (f preloadWorkload) checkResponse(s *worker) error {
	revision := s.reply.(*pb.TxnResponse).GetHeader().GetRevision()
	first := int(s.opSequenceNumber) * f.keysPerTxn
	for i := first; i < min(first+f.keysPerTxn, f.keyCount); i++ {
		f.run.modRevByKeyIndex[i] = revision
	}
	return s.checkHeaderRevision(s.reply.(*pb.TxnResponse).Header, true)
}
