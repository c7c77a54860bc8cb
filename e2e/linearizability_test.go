package e2e

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// keyLifetime is how long the clients of a history use one key. The linearizability check is exponential in
// the length of a key's history.
const keyLifetime = 500 * time.Millisecond

// busyInterval is the time between a client's requests while a member shuts down. It bounds the length of
// a key's history.
const busyInterval = 5 * time.Millisecond

// operation is a request for a single key. If swap is set, it is a compare-and-swap that puts value if the
// key holds expect.
type operation struct {
	key, value, expect string
	write, swap        bool
}

// outcome is the result of an operation: the value read, or whether the swap succeeded. unknown is set for a
// failed write.
type outcome struct {
	value            string
	swapped, unknown bool
}

// registerModel models each key as a register. The state is the value, or "" if the key does not exist.
var registerModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := map[string][]porcupine.Operation{}
		for _, op := range history {
			key := op.Input.(operation).key
			byKey[key] = append(byKey[key], op)
		}
		var out [][]porcupine.Operation
		for _, of := range byKey {
			out = append(out, of)
		}
		return out
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		value, in, out := state.(string), input.(operation), output.(outcome)
		switch {
		case in.write:
			return true, in.value
		case in.swap && value == in.expect:
			return out.unknown || out.swapped, in.value
		case in.swap:
			return out.unknown || !out.swapped, value
		}
		return out.value == value, value
	},
}

// history records the operations and outcomes of concurrent clients. It is checked at the end.
type history struct {
	start   time.Time
	pacer   *pacer
	stop    context.CancelFunc
	running sync.WaitGroup
	mu      sync.Mutex
	calls   []porcupine.Operation
}

// startHistory runs a workload on each client, all on the same keys, until shutdown is called.
func (c *cluster) startHistory(clients ...*clientv3.Client) *history {
	ctx, cancel := context.WithCancel(context.Background())
	h := &history{start: time.Now(), pacer: c.startPacer(), stop: cancel}
	for i, etcd := range clients {
		h.running.Go(func() { h.runWorkload(ctx, i, etcd) })
	}
	DeferCleanup(h.shutdown)
	return h
}

func (h *history) shutdown() {
	h.stop()
	h.running.Wait()
}

func (h *history) runWorkload(ctx context.Context, client int, etcd *clientv3.Client) {
	last := ""
	for n := 0; ctx.Err() == nil; n++ {
		interval := h.pacer.interval(busyInterval)
		time.Sleep(interval - time.Since(h.start)%interval) // the clients wake up together, so their requests overlap
		in := operation{key: fmt.Sprintf("linear/%d", time.Since(h.start)/keyLifetime)}
		value := fmt.Sprintf("%d-%d", client, n)
		switch n % 4 {
		case 0:
			in.write, in.value = true, value
		case 2:
			in.swap, in.value, in.expect = true, value, last
		}
		call := int64(time.Since(h.start))
		out, err := execute(ctx, etcd, in)
		end := int64(time.Since(h.start))
		if err != nil {
			if !in.write && !in.swap {
				continue
			}
			out.unknown, end = true, math.MaxInt64 // the write may take effect at any later time
		}
		last = out.value
		h.mu.Lock()
		h.calls = append(h.calls, porcupine.Operation{ClientId: client, Input: in, Call: call, Output: out, Return: end})
		h.mu.Unlock()
		if err != nil {
			client += 100 // a client ID with a pending operation cannot be reused
		}
	}
}

func execute(ctx context.Context, etcd *clientv3.Client, in operation) (outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	switch {
	case in.write:
		_, err := etcd.Put(ctx, in.key, in.value)
		return outcome{}, err
	case in.swap:
		compare := clientv3.Compare(clientv3.Value(in.key), "=", in.expect)
		if in.expect == "" {
			compare = clientv3.Compare(clientv3.Version(in.key), "=", 0)
		}
		r, err := etcd.Txn(ctx).If(compare).Then(clientv3.OpPut(in.key, in.value)).Commit()
		if err != nil {
			return outcome{}, err
		}
		return outcome{swapped: r.Succeeded}, nil
	}
	r, err := etcd.Get(ctx, in.key)
	if err != nil || len(r.Kvs) == 0 {
		return outcome{}, err
	}
	return outcome{value: string(r.Kvs[0].Value)}, nil
}

// expectLinearizable stops the clients and checks that the history is linearizable.
func (h *history) expectLinearizable(scenario string) {
	GinkgoHelper()
	h.shutdown()
	unknown := 0
	for _, c := range h.calls {
		if c.Output.(outcome).unknown {
			unknown++
		}
	}
	AddReportEntry("linearizability", fmt.Sprintf("%s: %d calls, %d with an unknown outcome", scenario, len(h.calls), unknown))
	Expect(len(h.calls)-unknown).To(BeNumerically(">", 1000), "the clients made too few requests")
	Expect(porcupine.CheckOperationsTimeout(registerModel, h.calls, time.Minute)).To(Equal(porcupine.Ok))
}
