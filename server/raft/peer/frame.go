package peer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

const (
	frameHeader = 8
	// maxFrameBytes is more than any sender writes; a longer frame means damage.
	maxFrameBytes = 512 << 20
	// frameStep is how much memory a frame takes before its bytes have arrived.
	frameStep = 4 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errFrame means that what was received is damaged.
var errFrame = errors.New("peer: damaged frame")

// appendFrame appends a message as one frame.
func appendFrame(b []byte, group state.GroupID, m *raftpb.Message) ([]byte, error) {
	at := len(b)
	b = append(b, make([]byte, frameHeader)...)
	b = binary.BigEndian.AppendUint32(b, uint32(group))
	b, err := proto.MarshalOptions{}.MarshalAppend(b, m)
	if err != nil {
		return b[:at], fmt.Errorf("encode raft message: %w", err)
	}
	payload := b[at+frameHeader:]
	binary.BigEndian.PutUint32(b[at:], uint32(len(payload)))
	binary.BigEndian.PutUint32(b[at+4:], crc32.Checksum(payload, castagnoli))
	return b, nil
}

// keptFrameBytes is the size up to which the memory of a frame is used again.
const keptFrameBytes = 1 << 20

// partInterval is how long a message may take to arrive before its receiver hears of it. It is less
// than an election timeout.
const partInterval = 50 * time.Millisecond

// frameReader reads frames from a stream.
type frameReader struct {
	r io.Reader
	// part is called each partInterval while a message arrives.
	part func()
	// payload is the memory of the last one.
	payload []byte
}

// next returns the next message; nil: a keepalive.
func (f *frameReader) next() (group state.GroupID, m *raftpb.Message, err error) {
	r := f.r
	var h [4]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return 0, nil, err
	}
	n := int(binary.BigEndian.Uint32(h[:]))
	if n == 0 {
		return 0, nil, nil
	}
	if n < 4 || n > maxFrameBytes {
		return 0, nil, fmt.Errorf("%w: impossible length %d", errFrame, n)
	}
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return 0, nil, err
	}
	payload, err := f.readPayload(f.payload[:0], n)
	if err != nil {
		return 0, nil, err
	}
	if f.payload = payload; cap(payload) > keptFrameBytes {
		f.payload = nil
	}
	if crc32.Checksum(payload, castagnoli) != binary.BigEndian.Uint32(h[:]) {
		return 0, nil, fmt.Errorf("%w: wrong checksum", errFrame)
	}
	m = &raftpb.Message{}
	if err := proto.Unmarshal(payload[4:], m); err != nil {
		return 0, nil, fmt.Errorf("%w: %w", errFrame, err)
	}
	return state.GroupID(binary.BigEndian.Uint32(payload)), m, nil
}

// readPayload reads n bytes to the end of b.
func (f *frameReader) readPayload(b []byte, n int) ([]byte, error) {
	var heard time.Time
	for len(b) < n {
		if len(b) == cap(b) {
			b = slices.Grow(b, min(n-len(b), frameStep))
		}
		read, err := io.ReadAtLeast(f.r, b[len(b):min(cap(b), n)], 1)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, err
		}
		if b = b[:len(b)+read]; len(b) == n || f.part == nil {
			continue
		}
		switch now := time.Now(); {
		case heard.IsZero():
			heard = now
		case now.Sub(heard) >= partInterval:
			heard = now
			f.part()
		}
	}
	return b, nil
}
