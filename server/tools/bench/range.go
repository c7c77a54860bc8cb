package bench

import (
	"errors"
	"io"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

func rangeScenarios() []Scenario {
	return []Scenario{{
		Name: "range", Short: "Read ranges of keys",
		flags: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.rangeFlags} },
		create: func(r *run) scenario {
			load := rangeWorkload{r: r, size: r.config.RangeSize}
			if r.config.WholePrefix {
				load.size = r.config.KeySpace
			}
			s := &closedLoopScenario{r: r, workload: load, names: []string{"range"}, preloadKeys: r.config.KeySpace}
			if r.config.Stream {
				s.do = load.stream
			}
			return s
		},
	}}
}

type rangeWorkload struct {
	r    *run
	size int
}

func (g rangeWorkload) next(s *worker) bool {
	c, d := g.r.config, g.r.data
	q := workerMessages[pb.RangeRequest, pb.RangeResponse](s)
	s.key = s.rng.IntN(c.KeySpace - g.size + 1)
	s.keyBytes = d.key(s.keyBytes[:0], s.key)
	s.endBytes = d.key(s.endBytes[:0], s.key+g.size)
	q.request.Key, q.request.RangeEnd = s.keyBytes, s.endBytes
	if c.WholePrefix {
		q.request.Key, q.request.RangeEnd = d.prefix, d.rangeEnd()
	}
	q.request.Serializable, q.request.CountOnly, q.request.KeysOnly = c.Serializable, c.CountOnly, c.KeysOnly
	s.method, s.request, s.reply = pb.KV_Range_FullMethodName, &q.request, &q.reply
	return true
}

// stream performs a RangeStream RPC and merges its chunks into the worker's response.
func (g rangeWorkload) stream(s *worker) error {
	st, err := s.client.open(s.ctx, pb.KV_RangeStream_FullMethodName)
	if err != nil {
		return err
	}
	defer st.Close()
	if err := errors.Join(st.Send(s.request), st.CloseSend()); err != nil {
		return err
	}
	merged := s.reply.(*pb.RangeResponse)
	proto.Reset(merged)
	for {
		var part pb.RangeStreamResponse
		if err := st.Receive(&part); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		mergeChunk(merged, part.RangeResponse)
	}
}

// mergeChunk appends a chunk to the merged response. Unlike proto.Merge, it does not copy keys and values.
func mergeChunk(merged, part *pb.RangeResponse) {
	merged.Kvs = append(merged.Kvs, part.GetKvs()...)
	if part.GetHeader() != nil {
		merged.Header = part.Header
	}
	merged.Count += part.GetCount()
	merged.More = merged.More || part.GetMore()
}

func (g rangeWorkload) check(s *worker) error {
	reply := s.reply.(*pb.RangeResponse)
	if err := s.checkHeader(reply.Header, false); err != nil {
		return err
	}
	rows := g.size
	if g.r.config.CountOnly {
		rows = 0
	}
	return g.r.checkRows(s, reply, s.key, rows, g.size)
}

// checkRows verifies a range response over preloaded keys. The response must contain rows keys starting at
// index first, and its Count and More must match a range of total keys.
func (r *run) checkRows(s *worker, reply *pb.RangeResponse, first, rows, total int) error {
	switch {
	case reply.Count != int64(total):
		return badResponse("the count does not match the number of keys in the range")
	case len(reply.Kvs) != rows:
		return badResponse("the response has the wrong number of keys")
	case reply.More != (rows > 0 && rows < total):
		return badResponse("the response has the wrong value for More")
	}
	for i, kv := range reply.Kvs {
		s.endBytes = r.data.key(s.endBytes[:0], first+i)
		if err := verifyBytes("a key in the range", kv.Key, s.endBytes); err != nil {
			return err
		}
		want := r.data.value(first+i, 0)
		if r.config.KeysOnly {
			want = nil
		}
		if err := verifyBytes("a value in the range", kv.Value, want); err != nil {
			return err
		}
	}
	return nil
}
