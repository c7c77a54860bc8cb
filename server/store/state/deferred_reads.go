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
	// minReadStepCostBytes is the minimum that each chunk of a range read counts toward
	// Options.ReadBudgetBytes. Even a chunk that returns no data takes time, because it may visit many keys.
	minReadStepCostBytes = 16 << 10
	// kvOverheadBytes is the fixed cost per key-value pair that a range read counts toward
	// Options.ReadBudgetBytes, in addition to the pair's size.
	kvOverheadBytes = 512
)

// ErrResponseUnavailable means that a command was applied, but the data for its response could not be read.
// The error text says whether the command changed anything.
var ErrResponseUnavailable = errors.New("state: cannot read the data for the response")

// errReadBudgetExceeded aborts a read that would block the apply goroutine for too long. The read is then
// done later; see DeferredReads.
var errReadBudgetExceeded = errors.New("state: this batch of Raft entries has reached its limit on bytes read for responses")

// responseReadTracker limits and tracks the reads that a batch of write commands needs to build its
// responses, for example for prev_kv.
type responseReadTracker struct {
	// noClientWaiting is set if no client of this member waits for the current entry.
	noClientWaiting bool
	// remainingBudgetBytes is how many more bytes the batch may read for responses; see
	// Options.ReadBudgetBytes.
	remainingBudgetBytes int
	// deferredReads holds the reads for the current command's response that were postponed until after Apply.
	// It is nil if no read was postponed.
	deferredReads *DeferredReads
}

// DeferredReads holds the reads for a command's response that Apply skipped so as not to block other
// commands. The goroutine that waits for the response performs them with CompleteResponse.
type DeferredReads struct {
	keyspace *Keyspace
	reads    []deferredRead
	// commandCreatedRevision is set if the command created a revision.
	commandCreatedRevision bool
	// compactionHold keeps compactions from removing the revisions that the response needs before
	// CompleteResponse is called.
	compactionHold *responseCompactionHold
}

// deferredRead is a range read that Apply has postponed, together with the response that receives its result.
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

// wrapError returns an ErrResponseUnavailable that includes the text of err but does not wrap it. The command
// has already been applied, so the client must not receive err's status code, which could make it retry.
func (u *DeferredReads) wrapError(err error) error {
	effect := "and nothing was changed"
	if u.commandCreatedRevision {
		effect = "but the change took effect"
	}
	return fmt.Errorf("%w, %s: %s", ErrResponseUnavailable, effect, err)
}

// memoryReservingReader wraps a txn.Reader and reserves memory, through a ReserveBytesFunc, for all data that
// it reads.
type memoryReservingReader struct {
	reader       txn.Reader
	reserveBytes ReserveBytesFunc
}

func (g memoryReservingReader) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	o.ReserveBytes = g.reserveBytes
	return g.reader.Range(key, end, o)
}

// readForResponse reads a range and adds the result to a response. If the batch has used up
// Options.ReadBudgetBytes, it postpones the read to DeferredReads.CompleteResponse. It reads nothing if no
// client is waiting for the response.
func (c *writeTxn) readForResponse(r *pb.RangeRequest, into proto.Message) error {
	a := &c.responseReadTracker
	if a.noClientWaiting {
		return nil
	}
	if a.remainingBudgetBytes > 0 {
		pairs, err := txn.Range(byteLimitedReader{c}, r)
		if err == nil {
			setResponseKVs(into, pairs)
		}
		if !errors.Is(err, errReadBudgetExceeded) {
			return err
		}
	}
	if a.deferredReads == nil {
		a.deferredReads = &DeferredReads{
			keyspace: c.keyspace, compactionHold: c.keyspace.compactionHolds.addResponseHold(c.keyspace.KV().CompactRev()),
		}
	}
	// Clone r, because its keys may alias the Raft entry, whose memory may be reused before the read.
	a.deferredReads.reads = append(a.deferredReads.reads,
		deferredRead{request: proto.CloneOf(r), readPoint: c.kvWriter.ReadPoint(), response: into})
	return nil
}

// byteLimitedReader reads keys, including uncommitted changes, and counts each read toward the batch's limit
// on bytes read (Options.ReadBudgetBytes).
type byteLimitedReader struct{ *writeTxn }

func (c byteLimitedReader) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	a := &c.responseReadTracker
	if len(end) == 0 {
		// A single-key read is exempt from the byte limit, because its size is unknown until it has been
		// read.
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
		r.Kvs = pairs.Kvs
		r.More = pairs.More
		r.Count = pairs.Count
	}
}
