package state

import (
	"bytes"
	"errors"
	"testing"

	"metastore.io/metastore/server/store/lease"
)

// Feature level 10 writes these bytes, so later versions must be able to read them.
func TestLeaseCheckpointFormat(t *testing.T) {
	c := NewLeaseCheckpointCommand(7, []lease.Checkpoint{{ID: -1, RemainingTTLSeconds: 9}})
	want := "\x00\x00\x00\x00\x00\x00\x00\x07" + "\x01" + "\xff\xff\xff\xff\xff\xff\xff\xff" + "\x00\x00\x00\x00\x00\x00\x00\x09"
	if string(c.Body) != want || c.Kind != 47 {
		t.Errorf("kind %d with\n%q, want\n%q", c.Kind, c.Body, want)
	}
}

// FuzzDecodeLeaseCheckpoint checks that any input that decodes is encoded to the same bytes again.
func FuzzDecodeLeaseCheckpoint(f *testing.F) {
	f.Add(NewLeaseCheckpointCommand(1, []lease.Checkpoint{{ID: 1, RemainingTTLSeconds: 5}, {ID: 2}}).Body)
	f.Add([]byte{0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, data []byte) {
		term, checkpoints, err := decodeLeaseCheckpoint(data)
		if err != nil {
			if !errors.Is(err, ErrInvalidEncoding) {
				t.Fatalf("foreign error %v", err)
			}
			return
		}
		if again := NewLeaseCheckpointCommand(term, checkpoints).Body; !bytes.Equal(again, data) {
			t.Fatalf("%x encodes to %x", data, again)
		}
	})
}
