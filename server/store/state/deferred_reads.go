package state

import (
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/txn"
)

// A write command may also have to read for its response: previous values, and the ranges of a transaction.
// Reading on the apply goroutine blocks all other commands, so each batch may read only a small number of
// bytes, its read budget. Reads beyond the budget are deferred to the goroutine that waits for the response,
// which gets the same key-value pairs from the MVCC history.

const (
	// defaultReadBudgetBytes is the default of Options.ReadBudgetBytes. Reading this much takes a few
	// milliseconds.
	defaultReadBudgetBytes = 2 << 20
	// minReadStepCostBytes is the least that one step of a range read deducts from the batch's read budget. A
	// step takes time even if it returns no data, because it may visit many keys.
	minReadStepCostBytes = 16 << 10
	// kvOverheadBytes is deducted from the batch's read budget for each key-value pair of a range, in
	// addition to the pair's size.
	kvOverheadBytes = 512
)

// ErrResponseUnavailable means that a command was applied, but the data for its response could not be read.
// The error text says whether the command changed anything.
var ErrResponseUnavailable = errors.New("state: cannot read the data for the response")

// errReadBudgetExceeded aborts a read that would block the apply goroutine for too long. The read is then
// done later; see DeferredReads.
var errReadBudgetExceeded = errors.New("state: the read budget of the batch is exceeded")

// responseReads tracks the reads that one batch of write commands does to build its responses, for example
// for prev_kv.
type responseReads struct {
	// noClientWaiting is set if no client of this member waits for the current entry.
	noClientWaiting bool
	// remainingBudgetBytes is how many more bytes the batch may read for responses; see
	// Options.ReadBudgetBytes.
	remainingBudgetBytes int
	// deferredReads holds the reads that the current command has postponed until after Apply. It is nil if
	// the command's response is complete.
	deferredReads *DeferredReads
}

// DeferredReads holds the reads for a command's response that Apply skipped so as not to block other
// commands. The goroutine that waits for the response performs them with CompleteResponse.
type DeferredReads struct {
	keyspace *Keyspace
	reads    []deferredRead
	// commandCreatedRevision is set if the command created a revision.
	commandCreatedRevision bool
	// compactionHold keeps compactions from removing the rows to be read until CompleteResponse starts.
	compactionHold *responseCompactionHold
}

// deferredRead is a range read whose result goes into a response; see setResponseKVs.
type deferredRead struct {
	request   *pb.RangeRequest
	readPoint mvcc.ReadPoint
	response  proto.Message
}

// CompleteResponse performs the deferred reads and completes the response. It may be slow and must be called at most
// once. Its errors wrap ErrResponseUnavailable.
func (u *DeferredReads) CompleteResponse(reserve ReserveBytesFunc) error {
	u.keyspace.compactionHolds.activeReadCount.Add(1)
	defer u.keyspace.compactionHolds.activeReadCount.Add(-1)
	u.compactionHold.readStarted.Store(true)
	reserveWithAdvice := func(sizeBytes int) error {
		if reserve == nil {
			return nil
		}
		if err := reserve(sizeBytes); err != nil {
			return fmt.Errorf("request fewer keys at a time, or omit their previous values: %w", err)
		}
		return nil
	}
	for _, r := range u.reads {
		pairs, err := txn.Range(memoryReservingReader{r.readPoint, reserveWithAdvice}, r.request)
		if err != nil && u.keyspace.IsDeleted() { // the keyspace's rows are being purged
			err = ErrKeyspaceNotFound
		}
		if err != nil {
			return u.wrapError(err)
		}
		setResponseKVs(r.response, pairs)
	}
	return nil
}

// wrapError returns ErrResponseUnavailable with only the text of err. The command has already been applied,
// so the client must not get an error code that makes it retry.
func (u *DeferredReads) wrapError(err error) error {
	effect := "and nothing was changed"
	if u.commandCreatedRevision {
		effect = "but the change took effect"
	}
	return fmt.Errorf("%w, %s: %s", ErrResponseUnavailable, effect, err)
}

// memoryReservingReader reports the size of everything it reads to a ReserveBytesFunc.
type memoryReservingReader struct {
	reader       txn.Reader
	reserveBytes ReserveBytesFunc
}

func (g memoryReservingReader) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	o.ReserveBytes = g.reserveBytes
	return g.reader.Range(key, end, o)
}

// readForResponse adds the result of a range read to a response, or defers the read to
// DeferredReads.CompleteResponse if the batch's budget is used up. It reads nothing if no client waits for
// the response.
func (c *writeTxn) readForResponse(r *pb.RangeRequest, into proto.Message) error {
	a := &c.responseReads
	if a.noClientWaiting {
		return nil
	}
	if a.remainingBudgetBytes > 0 {
		pairs, err := txn.Range(budgetedReader{c}, r)
		if err == nil {
			setResponseKVs(into, pairs)
		}
		if !errors.Is(err, errReadBudgetExceeded) {
			return err
		}
	}
	if a.deferredReads == nil {
		a.deferredReads = &DeferredReads{keyspace: c.keyspace, compactionHold: c.keyspace.compactionHolds.addResponseHold(c.keyspace.kv.CompactRev())}
	}
	// Clone r, because its keys may alias the Raft entry, whose memory may be reused before the read.
	a.deferredReads.reads = append(a.deferredReads.reads, deferredRead{request: proto.CloneOf(r), readPoint: c.kvWriter.ReadPoint(), response: into})
	return nil
}

// budgetedReader reads keys including the batch's uncommitted changes, and deducts the cost of each read from
// the batch's read budget.
type budgetedReader struct{ *writeTxn }

func (c budgetedReader) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	a := &c.responseReads
	if len(end) == 0 {
		// Read a single key regardless of the budget, because its size is known only afterwards.
		res, err := c.kvWriter.Range(key, end, o)
		for _, kv := range res.KVs {
			a.remainingBudgetBytes -= len(kv.Key) + len(kv.Value)
		}
		return res, err
	}
	if !o.CountOnly {
		keys := c.kvWriter.CountLiveKeys(key, mvcc.RangeEndToUpperBound(end))
		if o.Limit > 0 {
			keys = min(keys, o.Limit)
		}
		if keys*kvOverheadBytes > int64(a.remainingBudgetBytes) {
			return mvcc.RangeResult{}, errReadBudgetExceeded
		}
		a.remainingBudgetBytes -= int(keys) * kvOverheadBytes
	}
	o.ReserveBytes = func(sizeBytes int) error {
		if a.remainingBudgetBytes -= max(sizeBytes, minReadStepCostBytes); a.remainingBudgetBytes < 0 {
			return errReadBudgetExceeded
		}
		return nil
	}
	return c.kvWriter.Range(key, end, o)
}

// setResponseKVs copies the result of a range read into a put, delete or range response.
func setResponseKVs(into proto.Message, pairs *pb.RangeResponse) {
	switch r := into.(type) {
	case *pb.PutResponse:
		if len(pairs.Kvs) > 0 {
			r.PrevKv = pairs.Kvs[0]
		}
	case *pb.DeleteRangeResponse:
		r.PrevKvs = pairs.Kvs
	case *pb.RangeResponse:
		r.Kvs, r.More, r.Count = pairs.Kvs, pairs.More, pairs.Count
	}
}
