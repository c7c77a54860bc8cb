package sim

import (
	"fmt"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

// maxKeys is the maximum number of keys that the clients use.
const maxKeys = 5

func keyName(k int) string { return fmt.Sprintf("k%d", k) }

// kvs has the value of each key. A missing key has an empty value.
type kvs [maxKeys]observedValue

type opKind uint8

const (
	opPut opKind = iota
	opDelete
	opSwap // a compare-and-swap on one key, which reads the key if it fails
	opTxn  // a transaction on several keys, which always reads
	opGet
	opRange
	opOther   // not recorded in the history
	opRestore // writes all keys; not issued by a client
)

func (k opKind) String() string {
	return [...]string{"put", "delete", "swap", "txn", "get", "range", "other", "restore"}[k]
}

// pair is a key and the value to write to it. An empty value deletes the key.
type pair struct {
	key   int
	value string
}

// compare checks that a key has a value or does not exist. Values are unique, so comparing the revision that
// wrote a value is equivalent; target selects which field is compared.
type compare struct {
	key    int
	want   observedValue
	target int
}

// op is an operation of a client in a keyspace. It writes if all compares succeed. It may also read.
type op struct {
	keyspace     *keyspace
	kind         opKind
	compares     []compare
	writes       []pair
	reads        []int
	nested       bool          // the writes are in a nested transaction
	otherCommand state.Command // only for opOther
	// needsSpace is set if the NOSPACE alarm rejects the command.
	needsSpace bool

	process *process
	// handle is the keyspace's handle, or nil for the default keyspace. placement is where the keyspace was
	// when the operation was submitted. retrying is set once a request has taken over the operation to retry
	// it.
	handle    *driver.Keyspace
	placement *placement
	retrying  bool
	proposed  state.Command
	waiter    *raftgroup.ProposalWaiter
	read      <-chan error
	// minRev is the highest revision that any client had seen under the keyspace's name when the operation
	// was submitted, and minIndex is the highest index of an acknowledged write.
	minRev   int64
	minIndex uint64
	// minTerm is the highest term in a write response when the operation was submitted.
	minTerm   uint64
	call, ret int64
	// timeout is how long the client waits, or 0 for requestTimeout. timedOutAt is when it stopped waiting.
	timeout, timedOutAt int64
	ended               bool
	// rejected is set if the keyspace does not exist or is full.
	rejected bool
	// outcomeKnown is set if the client got a response, which the following fields describe.
	outcomeKnown bool
	err          error // only for opOther
	rev          int64
	index, term  uint64
	succeeded    bool // the write took effect
	got          kvs
	onDone       func(*op)
}

func (o *op) String() string {
	s := o.kind.String()
	for _, c := range o.compares {
		s += fmt.Sprintf(" %s=%q?", keyName(c.key), c.want.value)
	}
	for _, p := range o.writes {
		s += fmt.Sprintf(" %s:=%q", keyName(p.key), p.value)
	}
	for _, k := range o.reads {
		s += " " + keyName(k)
	}
	return s + o.keyspace.String()
}

// isReadOnly reports whether the operation only reads, and therefore uses ReadIndex.
func (o *op) isReadOnly() bool { return o.kind == opGet || o.kind == opRange }

// returnsValues reports whether the response contains the values that were read.
func (o *op) returnsValues() bool {
	return o.isReadOnly() || o.kind == opTxn || (o.kind == opSwap && !o.succeeded)
}

// newOtherOp returns an operation that is not recorded in the history.
func newOtherOp(in *keyspace, c state.Command, then func(*op)) *op {
	return &op{keyspace: in, kind: opOther, otherCommand: c, onDone: then}
}

func (o *op) rangeRequest() *pb.RangeRequest {
	if len(o.reads) == 1 && o.kind != opRange {
		return &pb.RangeRequest{Key: []byte(keyName(o.reads[0]))}
	}
	return &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
}

// command returns the command that the operation proposes.
func (o *op) command(w *world) state.Command {
	c := o.request(w)
	c.Keyspace = o.placement.id
	o.needsSpace = c.Kind == state.KindPut || c.Kind == state.KindTxn || c.Kind == state.KindLeaseGrant
	return c
}

func (o *op) request(w *world) state.Command {
	switch o.kind {
	case opPut:
		return command(w, state.KindPut, o.writes[0].request().GetRequestPut())
	case opDelete:
		return command(w, state.KindDeleteRange, o.writes[0].request().GetRequestDeleteRange())
	case opSwap, opTxn:
		t := o.transaction()
		if w.bug == bugStaleCompare {
			evaluateComparesEarly(o, t)
		}
		return command(w, state.KindTxn, t)
	}
	return o.otherCommand
}

// evaluateComparesEarly implements bugStaleCompare. It evaluates the compares against the applied state of
// the member that received the request, and proposes only the result.
func evaluateComparesEarly(o *op, t *pb.TxnRequest) {
	hold := true
	for _, c := range o.compares {
		s := o.process.clientView(o.keyspace)
		if s == nil {
			return
		}
		res, err := s.Range(&pb.RangeRequest{Key: []byte(keyName(c.key))})
		value := ""
		if err == nil && len(res.Kvs) > 0 {
			value = string(res.Kvs[0].Value)
		}
		hold = hold && value == c.want.value
	}
	t.Compare = nil
	if !hold {
		t.Compare = []*pb.Compare{
			{Key: []byte("k"), Target: pb.Compare_VERSION, Result: pb.Compare_LESS, TargetUnion: &pb.Compare_Version{}},
		}
	}
}

func (o *op) transaction() *pb.TxnRequest {
	t := &pb.TxnRequest{}
	for _, c := range o.compares {
		t.Compare = append(t.Compare, c.request())
	}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: o.rangeRequest()}}
	for _, p := range o.writes {
		t.Success = append(t.Success, p.request())
	}
	if o.nested {
		t.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: t.Success}}}}
	}
	if o.kind == opTxn {
		t.Success = append(t.Success, read)
	}
	t.Failure = []*pb.RequestOp{read}
	return t
}

func (p pair) request() *pb.RequestOp {
	key := []byte(keyName(p.key))
	if p.value == "" {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte(p.value)}}}
}

func (c compare) request() *pb.Compare {
	p := &pb.Compare{Key: []byte(keyName(c.key))}
	switch {
	case c.want.value == "" && c.target == 0:
		p.Target, p.TargetUnion = pb.Compare_VERSION, &pb.Compare_Version{}
	case c.want.value == "" && c.target == 1:
		p.Target, p.TargetUnion = pb.Compare_CREATE, &pb.Compare_CreateRevision{}
	case c.want.value == "":
		p.Target, p.TargetUnion = pb.Compare_MOD, &pb.Compare_ModRevision{}
	case c.target == 2:
		p.Target, p.TargetUnion = pb.Compare_MOD, &pb.Compare_ModRevision{ModRevision: c.want.rev}
	default:
		p.Target, p.TargetUnion = pb.Compare_VALUE, &pb.Compare_Value{Value: []byte(c.want.value)}
	}
	return p
}

// checkHistory uses Porcupine to check that a keyspace's history is linearizable. Without multi-key
// transactions, it checks each key separately.
func (w *world) checkHistory(in *keyspace) {
	parts := map[int][]porcupine.Operation{}
	for _, o := range in.history {
		ret := o.ret
		if !o.outcomeKnown {
			// A write with an unknown outcome took effect no later than when a member first applied it. If no
			// member did, it had no effect, and omitting it shortens the search.
			applied, ok := w.appliedAt(o)
			if o.isReadOnly() || !ok {
				continue
			}
			ret = max(applied, o.call+1)
		}
		of := []int{0}
		if !w.p.txns {
			if of = o.keys(); o.kind != opRestore {
				of = of[:1]
			}
		}
		for _, part := range of {
			parts[part] = append(parts[part], porcupine.Operation{Input: o, Call: o.call, Output: o, Return: ret})
		}
	}
	model := porcupine.Model{Init: func() any { return in.imported }, Step: modelStep}
	for part := range maxKeys {
		switch porcupine.CheckOperationsTimeout(model, parts[part], porcupineTimeout) {
		case porcupine.Illegal:
			w.failf("the history of key %d%s is not linearizable (all keys: %v)", part, in, w.p.txns)
		case porcupine.Unknown:
			w.stats[undecidedCount]++
		}
	}
}

// appliedAt returns when a write was first applied. A delete with an unknown outcome may match any deletion
// of the key that no other operation explains, or may have had no effect. Its time is then the end of the
// run, so that Porcupine may place it anywhere.
func (w *world) appliedAt(o *op) (stamp int64, ok bool) {
	for _, p := range o.writes {
		if p.value != "" {
			stamp = w.oracle.values[p.value]
			return stamp, stamp != 0
		}
	}
	return math.MaxInt64, len(o.writes) > 0 && o.keyspace.hasUnexplainedDelete(o.writes[0].key)
}

// hasUnexplainedDelete reports whether a key was deleted by an operation whose outcome is unknown.
func (k *keyspace) hasUnexplainedDelete(key int) bool {
	claimed := map[int64]bool{}
	for _, o := range k.history {
		for _, p := range o.writes {
			if o.outcomeKnown && o.succeeded && p == (pair{key, ""}) {
				claimed[o.rev] = true
			}
		}
	}
	return slices.ContainsFunc(k.versions[keyName(key)], func(v version) bool { return v.deleted && !claimed[v.rev] })
}

func (o *op) keys() []int {
	keys := append([]int(nil), o.reads...)
	for _, p := range o.writes {
		keys = append(keys, p.key)
	}
	return keys
}

// modelStep is the step function of the Porcupine model of a keyspace.
func modelStep(state, input, _ any) (bool, any) {
	before, o := state.([maxKeys]string), input.(*op)
	hold := true
	for _, c := range o.compares {
		hold = hold && before[c.key] == c.want.value
	}
	after := before
	if hold {
		for _, p := range o.writes {
			after[p.key] = p.value
		}
	}
	return !o.outcomeKnown || o.matches(before, after, hold), after
}

// matches reports whether the response is consistent with the states before and after the operation.
func (o *op) matches(before, after [maxKeys]string, hold bool) bool {
	switch {
	case o.kind == opDelete:
		return o.succeeded == (before[o.writes[0].key] != "")
	case len(o.writes) > 0 && o.succeeded != hold:
		return false
	case !o.returnsValues():
		return true
	}
	for _, k := range o.reads {
		if o.got[k].value != after[k] {
			return false
		}
	}
	return true
}
