package state

import (
	"encoding/binary"
	"fmt"
)

func appendBytes(b, v []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

func appendString(b []byte, v string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

func appendStrings(b []byte, vs []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(vs)))
	for _, v := range vs {
		b = appendString(b, v)
	}
	return b
}

// decoder reads fields sequentially. After the first error, all reads return zero values and checkFullyRead
// returns that error.
type decoder struct {
	remaining []byte
	err       error
}

func (d *decoder) setError(format string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf("%w: "+format, append([]any{ErrInvalidEncoding}, args...)...)
		d.remaining = nil
	}
}

// expectVersion reads the format version and fails unless it equals want.
func (d *decoder) expectVersion(want byte) {
	if got := d.readByte(); d.err == nil && got != want {
		d.setError("unsupported format version %d, expected %d", got, want)
	}
}

// readN returns the next n bytes, aliasing the input.
func (d *decoder) readN(n int) []byte {
	if d.err != nil {
		return nil
	}
	if len(d.remaining) < n {
		d.setError("truncated input: %d bytes left, %d needed", len(d.remaining), n)
		return nil
	}
	v := d.remaining[:n:n]
	d.remaining = d.remaining[n:]
	return v
}

func (d *decoder) readByte() byte {
	if v := d.readN(1); v != nil {
		return v[0]
	}
	return 0
}

func (d *decoder) readUint64() uint64 {
	if v := d.readN(8); v != nil {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

func (d *decoder) readUint32() uint32 {
	if v := d.readN(4); v != nil {
		return binary.BigEndian.Uint32(v)
	}
	return 0
}

// readUvarint reads a uvarint, and fails unless it is encoded in the fewest possible bytes.
func (d *decoder) readUvarint() uint64 {
	if d.err != nil {
		return 0
	}
	v, n := binary.Uvarint(d.remaining)
	isOverlong := n > 1 && d.remaining[n-1] == 0
	if n <= 0 || isOverlong {
		d.setError("invalid uvarint")
		return 0
	}
	d.remaining = d.remaining[n:]
	return v
}

// readListLen reads the length of a list whose items take at least itemBytes each. It fails if the list cannot fit
// into the remaining input, which bounds the caller's allocation.
func (d *decoder) readListLen(itemBytes int) int {
	v := d.readUvarint()
	if v > uint64(len(d.remaining)/itemBytes) {
		d.setError("truncated list: %d items of at least %d bytes each do not fit into the remaining %d bytes", v,
			itemBytes, len(d.remaining))
		return 0
	}
	return int(v)
}

// readBytes reads a length and that many bytes, aliasing the input.
func (d *decoder) readBytes() []byte { return d.readN(d.readListLen(1)) }

func (d *decoder) readStrings() []string {
	n := d.readListLen(1)
	if n == 0 {
		return nil
	}
	vs := make([]string, n)
	for i := range vs {
		vs[i] = string(d.readBytes())
	}
	return vs
}

// checkFullyRead returns the first decoding error, or an error if input is left over.
func (d *decoder) checkFullyRead() error {
	if d.err == nil && len(d.remaining) > 0 {
		d.setError("%d unexpected trailing bytes", len(d.remaining))
	}
	return d.err
}
