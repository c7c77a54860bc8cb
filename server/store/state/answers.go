package state

import (
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/txn"
)

// A command that writes may also read for its answer: previous values, and the ranges of a transaction.
// All other commands wait meanwhile. So a batch reads only a little. It leaves the rest to the goroutine
// that waits for the answer, which finds the same pairs in the history.

const (
	// maxAnswersBytes is the default of Options.MaxAnswersBytes. Reading so much takes a few milliseconds.
	maxAnswersBytes = 2 << 20
	// stepBytes is the least that a step of a read counts for. A step may visit many keys and return none.
	stepBytes = 16 << 10
	// pairBytes is what each pair of a range counts for, besides its size.
	pairBytes = 512
)

// ErrNoAnswer says that a command was applied, but its answer could not be read. The text tells whether
// the command has changed anything.
var ErrNoAnswer = errors.New("state: the answer could not be read")

// errReadLater ends a read that takes too long for a batch.
var errReadLater = errors.New("state: read later")

// answers is what a batch knows about the answers of its commands.
type answers struct {
	// unanswered says that nobody waits for the answers of the entry being applied.
	unanswered bool
	// leftBytes is how much the batch may still read.
	leftBytes int
	// unread belongs to the running command; nil: its answer is complete.
	unread *Unread
}

// Unread is what a response still lacks.
type Unread struct {
	k     *Keyspace
	reads []laterRead
	// changed says that the command has made a revision.
	changed bool
	// kept makes compactions wait until Read begins.
	kept *keptAnswer
}

// laterRead is a read whose pairs belong into a response, see fill.
type laterRead struct {
	request *pb.RangeRequest
	at      mvcc.Moment
	into    proto.Message
}

// Read completes the response. It may take long, and is called at most once. Its errors wrap ErrNoAnswer.
func (u *Unread) Read(grow Grow) error {
	u.k.keepers.reading.Add(1)
	defer u.k.keepers.reading.Add(-1)
	u.kept.begun.Store(true)
	advised := func(sizeBytes int) error {
		if grow == nil {
			return nil
		}
		if err := grow(sizeBytes); err != nil {
			return fmt.Errorf("ask for fewer keys at a time, or without their previous values: %w", err)
		}
		return nil
	}
	for _, r := range u.reads {
		pairs, err := txn.Range(growing{r.at, advised}, r.request)
		if err != nil && u.k.Gone() { // its rows are being removed
			err = ErrKeyspaceNotFound
		}
		if err != nil {
			return u.failed(err)
		}
		fill(r.into, pairs)
	}
	return nil
}

// failed keeps only the text of err. Otherwise a client might think that it can repeat the request.
func (u *Unread) failed(err error) error {
	effect := "and nothing was changed"
	if u.changed {
		effect = "but the change took effect"
	}
	return fmt.Errorf("%w, %s: %s", ErrNoAnswer, effect, err)
}

// growing reports the size of everything that it reads to grow.
type growing struct {
	from txn.Reader
	grow Grow
}

func (g growing) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	o.Grow = g.grow
	return g.from.Range(key, end, o)
}

// read puts the pairs of a range into a response, or leaves that to Unread.Read. It reads nothing if nobody
// waits for the response.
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
	// The keys of r may lie in the entry, which may be gone by then.
	a.unread.reads = append(a.unread.reads, laterRead{request: proto.CloneOf(r), at: c.w.Now(), into: into})
	return nil
}

// counted reads what is staged, and counts that for the batch.
type counted struct{ *change }

func (c counted) Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error) {
	a := &c.answers
	if len(end) == 0 { // its size is known only when it has been read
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

// fill puts pairs into the response of a put, a delete or a range.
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
