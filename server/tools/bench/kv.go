package bench

import (
	"context"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func kvScenarios() []Scenario {
	return []Scenario{
		{
			Name: "put", Short: "Write keys",
			flags: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.orderFlags} },
			create: func(r *run) scenario {
				return &closedLoopScenario{r: r, workload: putWorkload{r}, names: []string{"put"}}
			},
		},
		{
			Name: "get", Short: "Read single keys",
			flags: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.orderFlags, c.readFlags} },
			create: func(r *run) scenario {
				return &closedLoopScenario{r: r, workload: getWorkload{r}, names: []string{"get"}, preloadKeys: r.config.KeySpace}
			},
		},
		{
			Name: "delete", Short: "Delete single keys until none is left",
			create: func(r *run) scenario {
				return &closedLoopScenario{r: r, workload: deleteWorkload{r}, names: []string{"delete"}, preloadKeys: r.config.KeySpace, limit: int64(r.config.KeySpace)}
			},
		},
	}
}

// pickKey chooses the key for the worker's next operation.
func (r *run) pickKey(s *worker) {
	if r.config.Sequential {
		s.key = int(s.seq % int64(r.config.KeySpace))
	} else {
		s.key = s.rng.IntN(r.config.KeySpace)
	}
	s.keyBytes = r.data.key(s.keyBytes[:0], s.key)
}

// rpcMessages holds the request and response of one RPC method, which a worker reuses.
type rpcMessages[Q, A any] struct {
	request Q
	reply   A
}

// workerMessages returns the worker's reusable messages, allocating them on first use.
func workerMessages[Q, A any](s *worker) *rpcMessages[Q, A] {
	if c, ok := s.state.(*rpcMessages[Q, A]); ok {
		return c
	}
	c := &rpcMessages[Q, A]{}
	s.state = c
	return c
}

type putWorkload struct{ r *run }

func (p putWorkload) next(s *worker) bool {
	c := workerMessages[pb.PutRequest, pb.PutResponse](s)
	p.r.pickKey(s)
	c.request.Key, c.request.Value = s.keyBytes, p.r.data.value(s.key, 0)
	s.method, s.request, s.reply = pb.KV_Put_FullMethodName, &c.request, &c.reply
	return true
}

func (p putWorkload) check(s *worker) error {
	return s.checkHeader(s.reply.(*pb.PutResponse).Header, true)
}

type getWorkload struct{ r *run }

func (g getWorkload) next(s *worker) bool {
	c := workerMessages[pb.RangeRequest, pb.RangeResponse](s)
	g.r.pickKey(s)
	c.request.Key, c.request.Serializable = s.keyBytes, g.r.config.Serializable
	s.method, s.request, s.reply = pb.KV_Range_FullMethodName, &c.request, &c.reply
	return true
}

func (g getWorkload) check(s *worker) error {
	reply := s.reply.(*pb.RangeResponse)
	if err := s.checkHeader(reply.Header, false); err != nil {
		return err
	}
	if reply.Count != 1 || len(reply.Kvs) != 1 {
		return badResponse("a key that was written is missing")
	}
	if err := verifyBytes("the key", reply.Kvs[0].Key, s.keyBytes); err != nil {
		return err
	}
	return verifyBytes("the value", reply.Kvs[0].Value, g.r.data.value(s.key, 0))
}

type deleteWorkload struct{ r *run }

func (d deleteWorkload) next(s *worker) bool {
	c := workerMessages[pb.DeleteRangeRequest, pb.DeleteRangeResponse](s)
	s.key = int(s.seq)
	s.keyBytes = d.r.data.key(s.keyBytes[:0], s.key)
	c.request.Key = s.keyBytes
	s.method, s.request, s.reply = pb.KV_DeleteRange_FullMethodName, &c.request, &c.reply
	return true
}

func (d deleteWorkload) check(s *worker) error {
	reply := s.reply.(*pb.DeleteRangeResponse)
	if reply.Deleted != 1 {
		return badResponse("an existing key was not deleted")
	}
	return s.checkHeader(reply.Header, true)
}

const (
	// preloadBatchKeys and preloadBatchBytes keep a transaction within the server's default limits of 128
	// operations and the maximum request size.
	preloadBatchKeys  = 100
	preloadBatchBytes = 512 << 10
	preloadWorkers    = 64
)

// preloadWorkload writes every key once, in batched transactions.
type preloadWorkload struct {
	r           *run
	keys, batch int
}

// preload writes the first n keys.
func (r *run) preload(ctx context.Context, n int) error {
	if n == 0 {
		return nil
	}
	r.revisions = make([]int64, n)
	f := preloadWorkload{r: r, keys: n, batch: max(1, min(preloadBatchKeys, preloadBatchBytes/(r.config.KeySize+r.config.ValueSize)))}
	l := &loop{workload: f, errors: &r.errors, limit: int64((n + f.batch - 1) / f.batch)}
	return r.runLoop(ctx, l, preloadWorkers)
}

func (f preloadWorkload) next(s *worker) bool {
	request := &pb.TxnRequest{}
	first := int(s.seq) * f.batch
	for i := first; i < min(first+f.batch, f.keys); i++ {
		put := &pb.PutRequest{Key: f.r.data.key(nil, i), Value: f.r.data.value(i, 0)}
		request.Success = append(request.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	s.method, s.request, s.reply = pb.KV_Txn_FullMethodName, request, &pb.TxnResponse{}
	return true
}

func (f preloadWorkload) check(s *worker) error {
	revision := s.reply.(*pb.TxnResponse).GetHeader().GetRevision()
	first := int(s.seq) * f.batch
	for i := first; i < min(first+f.batch, f.keys); i++ {
		f.r.revisions[i] = revision
	}
	return s.checkHeader(s.reply.(*pb.TxnResponse).Header, true)
}
