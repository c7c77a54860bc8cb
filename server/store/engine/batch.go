package engine

// OpKind is the type of a batch operation.
type OpKind uint8

const (
	// OpPut sets Key to Value.
	OpPut OpKind = 1
	// OpDelete deletes Key. Deleting a missing key is not an error.
	OpDelete OpKind = 2
	// OpDeleteRange deletes the rows in [Key, RangeEnd). A nil RangeEnd means unbounded.
	OpDeleteRange OpKind = 3
)

// Op is one operation of a batch. The batch owns the slices.
type Op struct {
	Kind  OpKind
	Space Space
	// Key is the key of the row to put or delete, or the start of the range to delete.
	Key []byte
	// Value is the value that an OpPut writes. It is never nil for an OpPut.
	Value []byte
	// RangeEnd is the exclusive end of the range that an OpDeleteRange deletes.
	RangeEnd []byte
}

// storedOp is a Batch's internal form of an operation. Its key and value are stored in Batch.keyValueBuffer.
type storedOp struct {
	kind  OpKind
	space Space
	// isRangeUnbounded is true for a range delete without an upper bound.
	isRangeUnbounded bool
	// keyOffset is the offset of the key in Batch.keyValueBuffer. The key is directly followed by the range
	// end or, unless PutWithoutCopy was used, by the value.
	keyOffset, keyLen, valueOrRangeEndLen int
	// uncopiedValue is the caller's value slice if the operation was added by PutWithoutCopy, and nil
	// otherwise.
	uncopiedValue []byte
}

// Batch collects operations that Apply writes atomically and in order, so a later operation sees the effect
// of an earlier one. It copies keys and values, so the caller may reuse its buffers; the exception is the
// value passed to PutWithoutCopy. A Batch is not safe for concurrent use.
type Batch struct {
	keyValueBuffer []byte
	ops            []storedOp
	// uncopiedValueBytes is the total length of the values passed to PutWithoutCopy, which are not in
	// keyValueBuffer.
	uncopiedValueBytes int
}

// NewBatch returns an empty batch.
func NewBatch() *Batch { return &Batch{} }

// Put adds an operation to the batch that sets key to value.
func (b *Batch) Put(s Space, key, value []byte) {
	b.appendOp(storedOp{kind: OpPut, space: s}, key, value)
}

// PutWithoutCopy is like Put but does not copy the value, which must not be modified afterwards.
func (b *Batch) PutWithoutCopy(s Space, key, value []byte) {
	b.appendOp(storedOp{kind: OpPut, space: s, uncopiedValue: value}, key, nil)
	b.uncopiedValueBytes += len(value)
}

// Delete adds an operation to the batch that deletes key.
func (b *Batch) Delete(s Space, key []byte) {
	b.appendOp(storedOp{kind: OpDelete, space: s}, key, nil)
}

// DeleteRange adds an operation that deletes the rows in [from, to). A nil bound means unbounded, and an
// empty range is ignored. Apply takes time proportional to the number of deleted rows, so a member that is
// serving requests should instead delete a few rows at a time, using ScanBounded.
func (b *Batch) DeleteRange(s Space, from, to []byte) {
	if to != nil && string(from) >= string(to) {
		return
	}
	b.appendOp(storedOp{kind: OpDeleteRange, space: s, isRangeUnbounded: to == nil}, from, to)
}

func (b *Batch) appendOp(r storedOp, key, rest []byte) {
	r.keyOffset = len(b.keyValueBuffer)
	r.keyLen = len(key)
	r.valueOrRangeEndLen = len(rest)
	b.keyValueBuffer = append(append(b.keyValueBuffer, key...), rest...)
	b.ops = append(b.ops, r)
}

// Reset empties the batch and keeps its memory for reuse.
func (b *Batch) Reset() {
	clear(b.ops)
	b.keyValueBuffer = b.keyValueBuffer[:0]
	b.ops = b.ops[:0]
	b.uncopiedValueBytes = 0
}

// Len returns the number of operations in the batch.
func (b *Batch) Len() int { return len(b.ops) }

// SizeBytes returns the total length of all keys and values.
func (b *Batch) SizeBytes() int { return len(b.keyValueBuffer) + b.uncopiedValueBytes }

// ForEachOp calls fn for every operation in order, stopping at and returning the first error. fn must not modify
// the slices, which are valid until Reset.
func (b *Batch) ForEachOp(fn func(op Op) error) error {
	for i := range b.ops {
		if err := fn(b.opAt(i)); err != nil {
			return err
		}
	}
	return nil
}

func (b *Batch) opAt(i int) Op {
	r := &b.ops[i]
	mid := r.keyOffset + r.keyLen
	end := mid + r.valueOrRangeEndLen
	op := Op{Kind: r.kind, Space: r.space, Key: b.keyValueBuffer[r.keyOffset:mid:mid]}
	rest := b.keyValueBuffer[mid:end:end]
	switch {
	case r.uncopiedValue != nil:
		op.Value = r.uncopiedValue
	case r.kind == OpPut:
		op.Value = rest
	case r.kind == OpDeleteRange && !r.isRangeUnbounded:
		op.RangeEnd = rest
	}
	return op
}
