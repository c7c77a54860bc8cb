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
	frameHeaderBytes = 8
	// maxFrameBytes exceeds any frame that a sender writes, so a longer frame indicates corruption.
	maxFrameBytes = 512 << 20
	// frameBufferGrowthBytes is the step by which a frame's buffer grows while the frame is read, so that a
	// corrupt length cannot allocate much more memory than was received.
	frameBufferGrowthBytes = 4 << 20
)

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// errCorruptFrame means that received data is corrupt.
var errCorruptFrame = errors.New("peer: corrupt frame")

// appendFrame appends a message to b as one frame.
func appendFrame(b []byte, group state.GroupID, m *raftpb.Message) ([]byte, error) {
	at := len(b)
	b = append(b, make([]byte, frameHeaderBytes)...)
	b = binary.BigEndian.AppendUint32(b, uint32(group))
	b, err := proto.MarshalOptions{}.MarshalAppend(b, m)
	if err != nil {
		return b[:at], fmt.Errorf("encode raft message: %w", err)
	}
	payload := b[at+frameHeaderBytes:]
	binary.BigEndian.PutUint32(b[at:], uint32(len(payload)))
	binary.BigEndian.PutUint32(b[at+4:], crc32.Checksum(payload, crc32cTable))
	return b, nil
}

// maxReusedFrameBufferBytes is the capacity of the largest frame buffer that is reused.
const maxReusedFrameBufferBytes = 1 << 20

// partialMessageReportInterval is how often Handler.HandlePartialMessage is called while a large message is
// arriving. It is shorter than an election timeout, so that Raft keeps considering the sender alive.
const partialMessageReportInterval = 50 * time.Millisecond

// frameReader reads length-prefixed Raft messages from a peer's connection.
type frameReader struct {
	source io.Reader
	// onProgress is called every partialMessageReportInterval while a message is arriving.
	onProgress func()
	// payloadBuf is the previous frame's buffer, which is reused for the next frame.
	payloadBuf []byte
}

// readMessage returns the next message, or nil for a keepalive.
func (f *frameReader) readMessage() (group state.GroupID, m *raftpb.Message, err error) {
	r := f.source
	var h [4]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return 0, nil, err
	}
	n := int(binary.BigEndian.Uint32(h[:]))
	if n == 0 {
		return 0, nil, nil
	}
	if n < 4 || n > maxFrameBytes {
		return 0, nil, fmt.Errorf("%w: invalid length %d", errCorruptFrame, n)
	}
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return 0, nil, err
	}
	payload, err := f.readPayload(f.payloadBuf[:0], n)
	if err != nil {
		return 0, nil, err
	}
	if f.payloadBuf = payload; cap(payload) > maxReusedFrameBufferBytes {
		f.payloadBuf = nil
	}
	if crc32.Checksum(payload, crc32cTable) != binary.BigEndian.Uint32(h[:]) {
		return 0, nil, fmt.Errorf("%w: checksum mismatch", errCorruptFrame)
	}
	m = &raftpb.Message{}
	if err := proto.Unmarshal(payload[4:], m); err != nil {
		return 0, nil, fmt.Errorf("%w: %w", errCorruptFrame, err)
	}
	return state.GroupID(binary.BigEndian.Uint32(payload)), m, nil
}

// readPayload reads into b until it holds n bytes.
func (f *frameReader) readPayload(b []byte, n int) ([]byte, error) {
	var lastProgress time.Time
	for len(b) < n {
		if len(b) == cap(b) {
			b = slices.Grow(b, min(n-len(b), frameBufferGrowthBytes))
		}
		read, err := io.ReadAtLeast(f.source, b[len(b):min(cap(b), n)], 1)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, err
		}
		if b = b[:len(b)+read]; len(b) == n || f.onProgress == nil {
			continue
		}
		switch now := time.Now(); {
		case lastProgress.IsZero():
			lastProgress = now
		case now.Sub(lastProgress) >= partialMessageReportInterval:
			lastProgress = now
			f.onProgress()
		}
	}
	return b, nil
}
