package bench

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
)

// minValueSize is the smallest allowed value size in bytes. A value must have space for the timestamp from
// which a watcher computes an event's latency.
const minValueSize = 8

// distinctValueCount is the number of different values that a dataset can generate.
const distinctValueCount = 4096

// dataset generates keys and values. It is immutable and safe for concurrent use.
type dataset struct {
	keyPrefix, keyZeroPadding []byte
	valueSizeBytes            int
	randomValueBytes          []byte // Every generated value is a slice of these random bytes.
}

func newDataset(c *Config) *dataset {
	d := &dataset{keyPrefix: []byte(c.KeyPrefix), valueSizeBytes: c.ValueSizeBytes}
	d.keyZeroPadding = bytes.Repeat([]byte("0"), c.KeySizeBytes-len(c.KeyPrefix))
	d.randomValueBytes = make([]byte, c.ValueSizeBytes+distinctValueCount)
	rng := rand.New(rand.NewPCG(c.Seed, 0))
	for i := range d.randomValueBytes {
		d.randomValueBytes[i] = byte(rng.Uint32())
	}
	return d
}

func decimalDigitCount(n int) int { return len(strconv.Itoa(n)) }

// appendKey appends the key with index i to b. A key is the prefix followed by the zero-padded index, so keys
// sort in index order.
func (d *dataset) appendKey(b []byte, i int) []byte {
	b = append(append(b, d.keyPrefix...), d.keyZeroPadding...)
	for at := len(b) - 1; i > 0; at-- {
		b[at] = byte('0' + i%10)
		i /= 10
	}
	return b
}

// parseKeyIndex is the inverse of appendKey: it returns the index that a key encodes, and whether the key is
// valid.
func (d *dataset) parseKeyIndex(key []byte) (int, bool) {
	rest, ok := bytes.CutPrefix(key, d.keyPrefix)
	i, err := strconv.Atoi(string(rest))
	return i, ok && err == nil && i >= 0
}

// valueForNthWrite returns the value for the nth write to the key with index i. The caller must not modify the
// result.
func (d *dataset) valueForNthWrite(i, n int) []byte {
	at := (uint64(i)*0x9E3779B97F4A7C15 + uint64(n)*0xBF58476D1CE4E5B9) >> 52
	return d.randomValueBytes[at : at+uint64(d.valueSizeBytes)]
}

// rangeEnd returns the range end that covers all keys with the prefix.
func (d *dataset) rangeEnd() []byte { return prefixRangeEnd(d.keyPrefix) }

func prefixRangeEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] < 0xff {
			end[i]++
			return end[:i+1]
		}
	}
	return []byte{0} // In the etcd API, this range end means that there is no upper bound.
}

// verifyBytes returns an error if the bytes in a response differ from those that were written.
func verifyBytes(what string, got, want []byte) error {
	if bytes.Equal(got, want) {
		return nil
	}
	return newBadResponseError("%s does not match what was written", what)
}

// badResponseError reports a response that a correct server would not have sent.
type badResponseError struct{ text string }

func (e *badResponseError) Error() string { return "incorrect response: " + e.text }

// newBadResponseError creates a badResponseError. Errors are grouped by message, so errors of the same kind should
// have identical messages.
func newBadResponseError(format string, args ...any) error {
	return &badResponseError{fmt.Sprintf(format, args...)}
}
