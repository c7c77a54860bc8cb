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
		Name: "range", ShortHelp: "Read ranges of keys",
		addFlagFuncs: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.addRangeFlags} },
		newRunner: func(r *benchmarkRun) scenarioRunner {
			load := rangeWorkload{run: r, keysPerRange: r.config.KeysPerRange}
			if r.config.ReadAllKeysUnderPrefix {
				load.keysPerRange = r.config.DistinctKeyCount
			}
			s := &closedLoopScenario{run: r, workload: load, opKindNames: []string{"range"}, preloadKeyCount: r.config.DistinctKeyCount}
			if r.config.UseRangeStream {
				s.runCustomOperation = load.runRangeStream
			}
			return s
		},
	}}
}

type rangeWorkload struct {
	run          *benchmarkRun
	keysPerRange int
}

func (g rangeWorkload) prepareNextRequest(s *worker) bool {
	c := g.run.config
	d := g.run.dataset
	q := reusableRPCMessages[pb.RangeRequest, pb.RangeResponse](s)
	s.keyIndex = s.rng.IntN(c.DistinctKeyCount - g.keysPerRange + 1)
	s.keyBuf = d.appendKey(s.keyBuf[:0], s.keyIndex)
	s.rangeEndBuf = d.appendKey(s.rangeEndBuf[:0], s.keyIndex+g.keysPerRange)
	q.request.Key = s.keyBuf
	q.request.RangeEnd = s.rangeEndBuf
	if c.ReadAllKeysUnderPrefix {
		q.request.Key = d.keyPrefix
		q.request.RangeEnd = d.rangeEnd()
	}
	q.request.Serializable = c.SerializableReads
	q.request.CountOnly = c.CountOnly
	q.request.KeysOnly = c.KeysOnly
	s.rpcMethod = pb.KV_Range_FullMethodName
	s.request = &q.request
	s.reply = &q.reply
	return true
}

// runRangeStream performs a RangeStream RPC and merges its chunks into the worker's response.
func (g rangeWorkload) runRangeStream(s *worker) error {
	st, err := s.client.openStream(s.ctx, pb.KV_RangeStream_FullMethodName)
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
		mergeRangeChunk(merged, part.RangeResponse)
	}
}

// mergeRangeChunk appends a chunk to the merged response. Unlike proto.Merge, it does not copy keys and values.
func mergeRangeChunk(merged, part *pb.RangeResponse) {
	merged.Kvs = append(merged.Kvs, part.GetKvs()...)
	if part.GetHeader() != nil {
		merged.Header = part.Header
	}
	merged.Count += part.GetCount()
	merged.More = merged.More || part.GetMore()
}

func (g rangeWorkload) checkResponse(s *worker) error {
	reply := s.reply.(*pb.RangeResponse)
	if err := s.checkHeaderRevision(reply.Header, false); err != nil {
		return err
	}
	rows := g.keysPerRange
	if g.run.config.CountOnly {
		rows = 0
	}
	return g.run.checkRangeResponse(s, reply, s.keyIndex, rows, g.keysPerRange)
}

// checkRangeResponse verifies a range response against the keys that were written before the measurement. The
// response must contain returnedKeys keys, starting at the key with index firstIndex. totalKeys is the number
// of keys in the whole range, which determines Count and More.
func (r *benchmarkRun) checkRangeResponse(s *worker, reply *pb.RangeResponse, firstIndex, returnedKeys, totalKeys int) error {
	switch {
	case reply.Count != int64(totalKeys):
		return newBadResponseError("the count does not match the number of keys in the range")
	case len(reply.Kvs) != returnedKeys:
		return newBadResponseError("the response has the wrong number of keys")
	case reply.More != (returnedKeys > 0 && returnedKeys < totalKeys):
		return newBadResponseError("the response has the wrong value for More")
	}
	for i, kv := range reply.Kvs {
		s.rangeEndBuf = r.dataset.appendKey(s.rangeEndBuf[:0], firstIndex+i)
		if err := verifyBytes("a key in the range", kv.Key, s.rangeEndBuf); err != nil {
			return err
		}
		want := r.dataset.valueForNthWrite(firstIndex+i, 0)
		if r.config.KeysOnly {
			want = nil
		}
		if err := verifyBytes("a value in the range", kv.Value, want); err != nil {
			return err
		}
	}
	return nil
}
