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
// Such reads block all other commands, so each batch has a small read budget. Reads beyond the budget are
// deferred to the goroutine that waits for the response, which gets the same key-value pairs from the MVCC
// history.

const (
	// defaultReadBudgetBytes is the default of Options.ReadBudgetBytes. Reading this much takes a few
	// milliseconds.
	maxAnswersBytes = 2 << 20
	// minReadStepBytes is the minimum charge for one step of a range read, because a step may visit many keys
	// and return none.
	stepBytes = 16 << 10
	// kvOverheadBytes is charged for each key-value pair of a range, in addition to its size.
	pairBytes = 512
)

// ErrResponseUnavailable means that a command was applied, but the data for its response could not be read.
// The error text says whether the command changed anything.
var ErrNoAnswer = errors.New("state: cannot read the data for the response")

// errReadBudgetExceeded aborts a read that has to be deferred.
var errReadLater = errors.New("state: the read budget of the batch is exceeded")

// responseReads tracks the reads that one batch does for the responses of its commands.
type answers struct {
	// noWaiter is set if no client of this member waits for the current entry.
	unanswered bool
	// budgetBytes is the remaining read budget of the batch.
	leftBytes int
	// deferred holds the deferred reads of the current command. It is nil if the response is complete.
	unread *Unread
}

// DeferredReads holds the reads that are still needed to complete a response.
type Unread struct {
	k     *Keyspace
	reads []laterRead
	// changed is set if the command created a revision.
	changed bool
	// hold delays compactions until Read starts.
	kept *keptAnswer
}

// deferredRead is a range read whose result goes into a response; see setResponseKVs.
type laterRead struct {
	request *pb.RangeRequest
	at      mvcc.Moment
	into    proto.Message
}

// Read performs the deferred reads and completes the response. It may be slow and must be called at most
// once. Its errors wrap ErrResponseUnavailable.
func (u *Unread) Read(grow Grow) error {
	u.k.keepers.reading.Add(1)
	defer u.k.keepers.reading.Add(-1)
	u.kept.begun.Store(true)
	advised := func(sizeBytes int) error {
		if grow == nil {
			return nil
		}
		if err := grow(sizeBytes); err != nil {
			return fmt.Errorf("request fewer keys at a time, or omit their previous values: %w", err)
		}
		return nil
	}
	for _, r := range u.reads {
		pairs, err := txn.Range(growing{r.at, advised}, r.request)
		if err != nil && u.k.Gone() { // the keyspace's rows are being purged
			err = ErrKeyspaceNotFound
		}
		if err != nil {
			return u.failed(err)
		}
		fill(r.into, pairs)
	}
	return nil
}

// wrapError keeps only the text of err, so that a client cannot mistake the failure for a retryable one.
func (u *Unread) failed(err error) error {
	effect := "and nothing was changed"
	if u.changed {
		effect = "but the change took effect"
	}
	return fmt.Errorf("%w, %s: %s", ErrNoAnswer, effect, err)
}

// reservingReader reports the size of everything it reads to a ReserveFunc.
type growing struct {
	from txn.Reader
	grow Grow
}

func (g growing) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	o.Grow = g.grow
	return g.from.Range(key, end, o)
}

// readForResponse adds the result of a range read to a response, or defers the read to DeferredReads.Read if
// the batch's budget is used up. It reads nothing if no client waits for the response.
func (c *change) read(r *pb.RangeRequest, into proto.Message) error {
	a := &c.answers
	if a.unanswered {
		return nil
	}
	if a.leftBytes > 0 {
		pairs, err := txn.Range(counted{c}, r)
		if err == nil {
			fill(into, pairs)
		}
		if !errors.Is(err, errReadLater) {
			return err
		}
	}
	if a.unread == nil {
		a.unread = &Unread{k: c.k, kept: c.k.keepers.addAnswer(c.k.kv.CompactRev())}
	}
	// Clone r, because its keys may alias the Raft entry, whose memory may be reused before the read.
	a.unread.reads = append(a.unread.reads, laterRead{request: proto.CloneOf(r), at: c.w.Now(), into: into})
	return nil
}

// budgetedReader reads staged state and charges the batch's read budget.
type counted struct{ *change }

func (c counted) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	a := &c.answers
	if len(end) == 0 { // the size of a single key is known only after the read
		res, err := c.w.Range(key, end, o)
		for _, kv := range res.KVs {
			a.leftBytes -= len(kv.Key) + len(kv.Value)
		}
		return res, err
	}
	if !o.CountOnly {
		keys := c.w.Count(key, mvcc.UpperBound(end))
		if o.Limit > 0 {
			keys = min(keys, o.Limit)
		}
		if keys*pairBytes > int64(a.leftBytes) {
			return mvcc.RangeResult{}, errReadLater
		}
		a.leftBytes -= int(keys) * pairBytes
	}
	o.Grow = func(sizeBytes int) error {
		if a.leftBytes -= max(sizeBytes, stepBytes); a.leftBytes < 0 {
			return errReadLater
		}
		return nil
	}
	return c.w.Range(key, end, o)
}

// setResponseKVs copies the result of a range read into a put, delete or range response.
func fill(into proto.Message, pairs *pb.RangeResponse) {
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
