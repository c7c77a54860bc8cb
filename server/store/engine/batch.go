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
	// Key is the row's key, or the start of a range.
	Key []byte
	// Value is the value of an OpPut, for which it is never nil.
	Value []byte
	// To is the exclusive end of a range.
	To []byte
}

// storedOp is an operation whose bytes are stored in Batch.keyValueBuffer.
type opRef struct {
	kind  OpKind
	space Space
	// unbounded marks a range without an upper bound.
	unbounded bool
	// keyOffset is the offset of the key. The value or the range end follows it, unless the operation has a
	// sharedValue.
	start, keyLen, restLen int
	// shared is the value passed to PutShared.
	shared []byte
}

// Batch collects operations that Apply writes atomically and in order, so a later operation sees the effect
// of an earlier one. It copies keys and values, so the caller may reuse its buffers; the exception is the
// value passed to PutShared. A Batch is not safe for concurrent use.
type Batch struct {
	arena []byte
	ops   []opRef
	// sharedBytes is the total length of the shared values.
	sharedBytes int
}

// NewBatch returns an empty batch.
func NewBatch() *Batch { return &Batch{} }

// Put sets a key to a value.
func (b *Batch) Put(s Space, key, value []byte) {
	b.add(opRef{kind: OpPut, space: s}, key, value)
}

// PutShared is like Put but does not copy the value, which must not be modified afterwards.
func (b *Batch) PutShared(s Space, key, value []byte) {
	b.add(opRef{kind: OpPut, space: s, shared: value}, key, nil)
	b.sharedBytes += len(value)
}

// Delete deletes a key.
func (b *Batch) Delete(s Space, key []byte) {
	b.add(opRef{kind: OpDelete, space: s}, key, nil)
}

// DeleteRange deletes the rows in [from, to). A nil bound means unbounded, and an empty range is ignored. The
// time that Apply takes grows with the number of rows, so a running member instead deletes rows
// incrementally, using ScanStep.
func (b *Batch) DeleteRange(s Space, from, to []byte) {
	if to != nil && string(from) >= string(to) {
		return
	}
	b.add(opRef{kind: OpDeleteRange, space: s, unbounded: to == nil}, from, to)
}

func (b *Batch) add(r opRef, key, rest []byte) {
	r.start, r.keyLen, r.restLen = len(b.arena), len(key), len(rest)
	b.arena = append(append(b.arena, key...), rest...)
	b.ops = append(b.ops, r)
}

// Reset empties the batch and keeps its memory for reuse.
func (b *Batch) Reset() {
	clear(b.ops)
	b.arena, b.ops, b.sharedBytes = b.arena[:0], b.ops[:0], 0
}

// Len returns the number of operations.
func (b *Batch) Len() int { return len(b.ops) }

// SizeBytes returns the total length of all keys and values.
func (b *Batch) SizeBytes() int { return len(b.arena) + b.sharedBytes }

// Each calls fn for every operation in order, stopping at and returning the first error. fn must not modify
// the slices, which are valid until Reset.
func (b *Batch) Each(fn func(op Op) error) error {
	for i := range b.ops {
		if err := fn(b.op(i)); err != nil {
			return err
		}
	}
	return nil
}

func (b *Batch) op(i int) Op {
	r := &b.ops[i]
	mid := r.start + r.keyLen
	end := mid + r.restLen
	op := Op{Kind: r.kind, Space: r.space, Key: b.arena[r.start:mid:mid]}
	rest := b.arena[mid:end:end]
	switch {
	case r.shared != nil:
		op.Value = r.shared
	case r.kind == OpPut:
		op.Value = rest
	case r.kind == OpDeleteRange && !r.unbounded:
		op.To = rest
	}
	return op
}
