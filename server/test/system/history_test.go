package system

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/test/system/member"
)

// keysPerRound is how many keys the clients of a history share at a time.
const keysPerRound = 6

type callKind uint8

const (
	callPut callKind = iota
	callDelete
	callSwap // compare-and-swap, which reads the key if it fails
	callGet
)

// call is one operation of a client, on one key.
type call struct {
	kind               callKind
	key, value, expect string
	begin, end         int64
	// known is set if the outcome is known. The following fields describe that outcome.
	known     bool
	succeeded bool   // the delete or swap took effect
	got       string // the value read by a get or a failed swap
}

// keyModel is the Porcupine model of one key. Its state is the value, or "" if the key does not exist.
var keyModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		value, c := state.(string), input.(*call)
		switch c.kind {
		case callPut:
			return true, c.value
		case callDelete:
			return !c.known || c.succeeded == (value != ""), ""
		case callSwap:
			if value == c.expect {
				return !c.known || c.succeeded, c.value
			}
			return !c.known || (!c.succeeded && c.got == value), value
		}
		return c.got == value, value
	},
}

// round is the history of one set of keys, which the clients use for a while.
type round struct {
	n     int
	calls sync.WaitGroup
	mu    sync.Mutex
	// byKey is guarded by mu.
	byKey map[string][]*call
}

func (r *round) key(i int) string { return fmt.Sprintf("h/%d/%d", r.n, i) }

// endpoint is a client connection to either one member or any of several members.
type endpoint struct {
	kv        clientv3.KV
	responses atomic.Int64
	mu        sync.Mutex
	// latencies has the latency of each response. It is guarded by mu.
	latencies []time.Duration
}

// history records the operations of concurrent clients on one cluster, and checks that they are linearizable.
// Checking takes exponential time, so the clients switch to new keys in each round to keep every key's
// history short.
type history struct {
	t *testing.T
	// any connects to all members, and endpoints has one connection per member.
	any       *endpoint
	endpoints map[*member.Member]*endpoint
	began     time.Time
	stop      context.CancelFunc
	ctx       context.Context
	// workers tracks the clients, and checkers tracks the goroutines that check finished rounds.
	workers, checkers sync.WaitGroup
	values            atomic.Int64
	// timeoutNanos is the clients' request timeout.
	timeoutNanos   atomic.Int64
	acked, unknown atomic.Int64

	mu sync.Mutex
	// current is the active round. finalValues has the possible final values of each key of earlier rounds.
	// Both are guarded by mu.
	current     *round
	finalValues map[string]map[string]bool
	failed      error
}

// startHistory starts clients that send requests to any available member until end is called.
func startHistory(t *testing.T, workers int, members ...*member.Member) *history {
	t.Helper()
	h := newHistory(t, members)
	for range workers {
		h.workers.Go(func() { h.work(h.any) })
	}
	return h
}

// startHistoryPerMember starts the given number of clients per member, each of which uses only that member.
func startHistoryPerMember(t *testing.T, workers int, members ...*member.Member) *history {
	t.Helper()
	h := newHistory(t, members)
	for _, m := range members {
		d := &endpoint{kv: member.Connect(t, m)}
		h.endpoints[m] = d
		for range workers {
			h.workers.Go(func() { h.work(d) })
		}
	}
	return h
}

func newHistory(t *testing.T, members []*member.Member) *history {
	t.Helper()
	h := &history{
		t: t, any: &endpoint{kv: member.Connect(t, members...)}, endpoints: map[*member.Member]*endpoint{},
		began: time.Now(), finalValues: map[string]map[string]bool{}, current: newRound(0),
	}
	h.timeoutNanos.Store(int64(10 * time.Second))
	h.ctx, h.stop = context.WithCancel(context.Background())
	t.Cleanup(h.end)
	return h
}

func newRound(n int) *round { return &round{n: n, byKey: map[string][]*call{}} }

func (h *history) clock() int64 { return int64(time.Since(h.began)) }

// work runs one client. After a failed request, the client only reads until it gets a response again, so that
// an outage leaves few writes with an unknown outcome.
func (h *history) work(d *endpoint) {
	guess := map[string]string{}
	lastFailed := false
	for h.ctx.Err() == nil {
		h.mu.Lock()
		r := h.current
		r.calls.Add(1)
		h.mu.Unlock()
		c := h.choose(r.key(rand.IntN(keysPerRound)), guess, lastFailed)
		h.execute(d, r, c)
		r.calls.Done()
		lastFailed = !c.known
		if c.known && c.kind != callDelete {
			guess[c.key] = c.value
			if c.kind == callGet || !c.succeeded && c.kind == callSwap {
				guess[c.key] = c.got
			}
		}
		if lastFailed {
			h.pause()
		}
	}
}

// pause waits between two attempts of a client whose requests fail.
func (h *history) pause() {
	select {
	case <-h.ctx.Done():
	case <-time.After(20 * time.Millisecond):
	}
}

func (h *history) choose(key string, guess map[string]string, lastFailed bool) *call {
	c := &call{key: key, value: fmt.Sprint(h.values.Add(1)), expect: guess[key]}
	switch n := rand.IntN(100); {
	case lastFailed || n < 35:
		c.kind, c.value = callGet, ""
	case n < 65:
		c.kind = callPut
	case n < 75:
		c.kind = callDelete
	default:
		c.kind = callSwap
	}
	return c
}

// execute performs a call and records it.
func (h *history) execute(d *endpoint, r *round, c *call) {
	ctx, cancel := context.WithTimeout(h.ctx, time.Duration(h.timeoutNanos.Load()))
	defer cancel()
	c.begin = h.clock()
	err := c.do(ctx, d.kv)
	c.end, c.known = h.clock(), err == nil
	if !c.known {
		h.unknown.Add(1)
		if c.kind == callGet {
			return
		}
		c.end = math.MaxInt64
	} else {
		h.acked.Add(1)
		d.recordResponse(time.Duration(c.end - c.begin))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byKey[c.key] = append(r.byKey[c.key], c)
}

func (c *call) do(ctx context.Context, kv clientv3.KV) error {
	switch c.kind {
	case callPut:
		_, err := kv.Put(ctx, c.key, c.value)
		return err
	case callDelete:
		r, err := kv.Delete(ctx, c.key)
		c.succeeded = err == nil && r.Deleted > 0
		return err
	case callSwap:
		is := clientv3.Compare(clientv3.Value(c.key), "=", c.expect)
		if c.expect == "" {
			is = clientv3.Compare(clientv3.CreateRevision(c.key), "=", 0)
		}
		r, err := kv.Txn(ctx).If(is).Then(clientv3.OpPut(c.key, c.value)).Else(clientv3.OpGet(c.key)).Commit()
		if err == nil && !r.Succeeded && len(r.Responses[0].GetResponseRange().Kvs) > 0 {
			c.got = string(r.Responses[0].GetResponseRange().Kvs[0].Value)
		}
		c.succeeded = err == nil && r.Succeeded
		return err
	}
	r, err := kv.Get(ctx, c.key)
	if err == nil && len(r.Kvs) > 0 {
		c.got = string(r.Kvs[0].Value)
	}
	return err
}

// nextRound switches to new keys, and checks the previous round in the background.
func (h *history) nextRound() {
	h.mu.Lock()
	old := h.current
	h.current = newRound(old.n + 1)
	h.mu.Unlock()
	h.checkers.Go(func() { h.checkRound(old) })
}

// checkRound waits for the last call of a round, reads each key once more, and checks with Porcupine that
// each key's history is linearizable.
func (h *history) checkRound(r *round) {
	r.calls.Wait()
	for i := range keysPerRound {
		final := &call{kind: callGet, key: r.key(i)}
		for {
			h.execute(h.any, r, final)
			if final.known {
				break
			}
			if h.ctx.Err() != nil {
				return // The test has already failed.
			}
			h.pause()
		}
		h.check(final.key, r.byKey[final.key], final.got)
	}
}

func (h *history) check(key string, calls []*call, final string) {
	ops := make([]porcupine.Operation, len(calls))
	possible := map[string]bool{final: true}
	for i, c := range calls {
		ops[i] = porcupine.Operation{Input: c, Call: c.begin, Output: c, Return: c.end}
		if !c.known {
			possible[c.value] = true // The write may still take effect.
			if c.kind == callDelete {
				possible[""] = true
			}
		}
	}
	result := porcupine.CheckOperationsTimeout(keyModel, ops, time.Minute)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.finalValues[key] = possible
	if result != porcupine.Ok && h.failed == nil {
		h.failed = fmt.Errorf("the history of %s is not linearizable (%s): %s", key, result, formatCalls(calls))
	}
}

func formatCalls(calls []*call) (s string) {
	for _, c := range calls {
		s += fmt.Sprintf("\n%+v", *c)
	}
	return s
}

// end stops the clients without verifying the history.
func (h *history) end() {
	h.stop()
	h.workers.Wait()
	h.checkers.Wait()
}

// verify checks the last round, stops the clients, and checks that each member's data matches the history.
func (h *history) verify(members ...*member.Member) {
	h.t.Helper()
	h.nextRound()
	h.checkers.Wait()
	h.end()
	if h.failed != nil {
		h.t.Fatal(h.failed)
	}
	for _, m := range members {
		r, err := member.Connect(h.t, m).Get(member.ContextWithTimeout(h.t, time.Minute), "h/", clientv3.WithPrefix())
		if err != nil {
			h.t.Fatal(err)
		}
		have := map[string]string{}
		for _, kv := range r.Kvs {
			have[string(kv.Key)] = string(kv.Value)
		}
		for key, possible := range h.finalValues {
			if !possible[have[key]] {
				h.t.Errorf("%s holds %q under %s, where one of %v belongs", m.Name, have[key], key, possible)
			}
		}
	}
	if len(h.finalValues) == 0 || h.acked.Load() == 0 {
		h.t.Fatal("no history was recorded")
	}
}

// awaitProgress waits for n more responses.
func (h *history) awaitProgress(n int64) {
	h.t.Helper()
	h.awaitResponses(n, "a member", &h.acked)
}

// awaitProgressAt waits for n more responses from each of the members.
func (h *history) awaitProgressAt(n int64, members ...*member.Member) {
	h.t.Helper()
	for _, m := range members {
		h.awaitResponses(n, m.Name, &h.endpoints[m].responses)
	}
}

func (h *history) awaitResponses(n int64, who string, answered *atomic.Int64) {
	h.t.Helper()
	before := answered.Load()
	member.Eventually(h.t, 60*time.Second, func() error {
		if got := answered.Load() - before; got < n {
			return fmt.Errorf("%s answered %d of %d further calls", who, got, n)
		}
		return nil
	})
}

func (d *endpoint) recordResponse(took time.Duration) {
	d.responses.Add(1)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.latencies = append(d.latencies, took)
}

// latencySummary describes the members' response latencies since the previous call.
func (h *history) latencySummary(members ...*member.Member) string {
	var took []time.Duration
	for _, m := range members {
		d := h.endpoints[m]
		d.mu.Lock()
		took = append(took, d.latencies...)
		d.latencies = nil
		d.mu.Unlock()
	}
	if len(took) == 0 {
		return "no answer"
	}
	slices.Sort(took)
	at := func(share int) time.Duration { return took[len(took)*share/1000].Round(100 * time.Microsecond) }
	return fmt.Sprintf("%d answers, p50 %s, p99 %s, the slowest %s", len(took), at(500), at(990), took[len(took)-1].Round(time.Millisecond))
}
