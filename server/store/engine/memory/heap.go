package memory

import (
	"encoding/binary"
	"sync/atomic"
)

const (
	// firstChunkBytes is the size of a heap's first chunk. Later ones double up to
	// chunkBytes.
	firstChunkBytes, chunkBytes = 4 << 10, 256 << 10
	// ownChunkBytes is the least size of a row that gets a chunk of its own.
	ownChunkBytes = chunkBytes / 8
	// maxHeaderBytes is the greatest size of a row without key and value.
	maxHeaderBytes = 2 * binary.MaxVarintLen64
)

// place is the position of a row's bytes in a heap.
type place struct{ chunk, at uint32 }

// placed is a row in a heap that takes size bytes there.
type placed struct {
	place
	size int
}

// heap holds the bytes of a space's rows in large chunks, so that millions of rows are few
// objects to the garbage collector, and have no pointers. Bytes that were written
// never change, so readers keep slices of them without a lock; these keep the chunk in
// memory. When too few rows of a chunk are still needed, space.sweep moves them to another
// chunk, as a log-structured file system does.
//
//	row      = whole | numbered
//	whole    = key length<<2 uvarint | value length uvarint | key | value
//	numbered = main<<2 + 1 uvarint | value length uvarint | value
//	         | main<<2 + 2 uvarint | sub uvarint | value length uvarint | value
//
// In a numbered row, main is the difference between the key's main and the chunk's, in zigzag
// encoding. All numbered rows of a chunk have the same prefix. sub is numbered.sub, which is 0
// in the first form.
//
// The writer adds rows while others read. Readers only look at rows that they found in the
// tree, and the writer holds the lock when it puts a row there.
type heap struct {
	// chunks is a slice that is replaced when a chunk is added. Readers may go on with the
	// old one.
	chunks atomic.Pointer[[]chunk]
	// bytes is the length of all chunks.
	bytes atomic.Int64

	// Only the writer uses the rest.

	// spare are the numbers of chunks that were freed.
	spare []uint32
	// open is the chunk that rows are appended to.
	open uint32
	// sparse are the chunks to be emptied, without duplicates.
	sparse []uint32
	// next receives the memory for the next chunk from a goroutine, which then ends. It is
	// nil while the heap is small.
	next chan []byte
}

// chunk is a large block of memory for rows.
type chunk struct {
	data []byte
	// main and prefix come from the chunk's first numbered key. based is set once there is
	// such a key.
	main   uint64
	prefix uint32
	based  bool
	// Only the writer uses the rest. queued is set while the chunk is in sparse. used is
	// the length of all rows, and live the length of those that were not dropped.
	// Invariant: 0 <= live <= used <= len(data).
	queued     bool
	used, live int
}

const (
	formWhole = iota
	formMain
	formSub
	formBits = 2
)

func newHeap() *heap {
	h := &heap{}
	h.chunks.Store(&[]chunk{})
	return h
}

func (h *heap) chunk(number uint32) *chunk { return &(*h.chunks.Load())[number] }

// put writes a row.
func (h *heap) put(key, value []byte) placed {
	size := maxHeaderBytes + len(key) + len(value)
	p := place{chunk: h.open}
	if size >= ownChunkBytes {
		p.chunk = h.add(size)
	} else if len(*h.chunks.Load()) == 0 || size > len(h.chunk(h.open).data)-h.chunk(h.open).used {
		was := h.open
		h.open = h.add(max(size, h.nextBytes()))
		p.chunk = h.open
		h.check(was) // check skips the open chunk
	}
	c := h.chunk(p.chunk)
	p.at = uint32(c.used)
	n := len(c.appendRow(c.data[c.used:c.used], key, value))
	c.used += n
	c.live += n
	if h.next == nil && len(c.data) == chunkBytes {
		h.prepare()
	}
	return placed{p, n}
}

// appendRow appends the encoded row to b.
func (c *chunk) appendRow(b, key, value []byte) []byte {
	n, short := parseNumbered(key)
	if short && !c.based {
		c.main, c.prefix, c.based = n.main, n.prefix, true
	}
	delta := zigzag(n.main - c.main)
	if short = short && n.prefix == c.prefix && delta < 1<<(64-formBits); !short {
		b = binary.AppendUvarint(b, uint64(len(key))<<formBits)
		b = binary.AppendUvarint(b, uint64(len(value)))
		return append(append(b, key...), value...)
	}
	if n.sub == 0 {
		b = binary.AppendUvarint(b, delta<<formBits|formMain)
	} else {
		b = binary.AppendUvarint(b, delta<<formBits|formSub)
		b = binary.AppendUvarint(b, n.sub)
	}
	b = binary.AppendUvarint(b, uint64(len(value)))
	return append(b, value...)
}

func zigzag(d uint64) uint64   { return d<<1 ^ uint64(int64(d)>>63) }
func unzigzag(z uint64) uint64 { return z>>1 ^ -(z & 1) }

// row returns the key and value at p, and the size of the row in the heap. The value is
// never nil. The key may lie in buf.
func (h *heap) row(p place, buf *keyBuffer) (key, value []byte, size int) {
	c := h.chunk(p.chunk)
	b := c.data[p.at:]
	head, n := binary.Uvarint(b)
	if head&(1<<formBits-1) == formWhole {
		valLen, m := binary.Uvarint(b[n:])
		k := n + m
		v := k + int(head>>formBits)
		size = v + int(valLen)
		return b[k:v:v], b[v:size:size], size
	}
	id := numbered{main: c.main + unzigzag(head>>formBits), prefix: c.prefix}
	if head&(1<<formBits-1) == formSub {
		sub, m := binary.Uvarint(b[n:])
		id.sub = sub
		n += m
	}
	valLen, m := binary.Uvarint(b[n:])
	n += m
	size = n + int(valLen)
	return id.key(buf), b[n:size:size], size
}

// nextBytes is the size of the next chunk.
func (h *heap) nextBytes() int {
	return int(min(max(h.bytes.Load(), firstChunkBytes), chunkBytes))
}

// prepare gets memory for the next chunk while the open one is in use. On a virtual machine,
// new memory can take several milliseconds, for which all writes would wait.
func (h *heap) prepare() {
	next := make(chan []byte, 1)
	h.next = next
	go func() { next <- newPages(chunkBytes) }()
}

func newPages(size int) []byte {
	b := make([]byte, size)
	getPages(b)
	return b
}

// close waits for the goroutine that prepare has started.
func (h *heap) close() {
	if h.next != nil {
		<-h.next
		h.next = nil
	}
}

func (h *heap) add(size int) uint32 {
	var c chunk
	switch {
	case size < chunkBytes:
		c.data = make([]byte, size)
	case size == chunkBytes && h.next != nil:
		c.data, h.next = <-h.next, nil
	default:
		c.data = newPages(size)
	}
	h.bytes.Add(int64(size))
	chunks := *h.chunks.Load()
	if n := len(h.spare); n > 0 {
		number := h.spare[n-1]
		h.spare = h.spare[:n-1]
		chunks[number] = c // no row in the tree refers to it
		return number
	}
	chunks = append(chunks, c)
	h.chunks.Store(&chunks)
	return uint32(len(chunks) - 1)
}

// drop marks a row of size bytes as garbage.
func (h *heap) drop(p place, size int) {
	h.chunk(p.chunk).live -= size
	h.check(p.chunk)
}

// check frees a chunk without live rows, and adds one with few to sparse.
func (h *heap) check(number uint32) {
	if int(number) >= len(*h.chunks.Load()) {
		return
	}
	c := h.chunk(number)
	switch {
	case number == h.open || c.data == nil:
	case c.live == 0 && !c.queued:
		h.free(number)
	case c.live < c.used/2 && !c.queued:
		c.queued = true
		h.sparse = append(h.sparse, number)
	}
}

// noteGarbage adds to sparse every chunk of which more than an eighth is garbage.
func (h *heap) noteGarbage() {
	for i := range uint32(len(*h.chunks.Load())) {
		if c := h.chunk(i); i != h.open && !c.queued && c.live < c.used-c.used/8 {
			c.queued = true
			h.sparse = append(h.sparse, i)
		}
	}
}

func (h *heap) free(number uint32) {
	c := h.chunk(number)
	h.bytes.Add(-int64(len(c.data)))
	*c = chunk{}
	h.spare = append(h.spare, number)
}
