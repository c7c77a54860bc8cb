package grpcserver

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// message is a received message, still encoded.
type message struct {
	data       []byte
	compressed bool
}

// messageOverheadBytes is the size of the message struct.
const messageOverheadBytes = 32

func (m *message) sizeBytes() int { return messageOverheadBytes + len(m.data) }

// recvBuffer reassembles the DATA frames of a stream into messages. conn.mu guards it.
type recvBuffer struct {
	// isHTTPBody is set for the body of a plain HTTP request, where each frame becomes one message.
	isHTTPBody bool
	messages   []message
	ended      bool // the client has sent END_STREAM

	prefix    [messagePrefixBytes]byte
	prefixLen int
	// partial is the message being received. missingBytes is how much of that message, or of an HTTP body, is
	// still to come.
	partial      message
	missingBytes int
	// recvWindowBytes is the remaining receive window. unreadBytes is the memory of the messages that the
	// handler has not received yet. A unary request counts until its handler returns.
	window, unreadBytes int
}

// sizeBytes returns the buffer's memory usage. It includes the part of the window above streamWindow, because
// the client can fill that at any time.
func (in *recvBuffer) sizeBytes() int {
	return cap(in.partial.data) + in.unreadBytes + max(in.window-streamWindow, 0)
}

// clear drops all messages once no handler needs them.
func (in *recvBuffer) clear() {
	in.messages, in.partial, in.unreadBytes, in.window = nil, message{}, 0, 0
}

// appendData splits received data into messages. If the data is invalid, appendData returns the status to
// send to the client.
func (in *recvBuffer) add(b []byte, limit int) *status.Status {
	if in.isHTTPBody && len(b) > 0 {
		in.addMessage(message{data: bytes.Clone(b)})
		in.missingBytes = max(in.missingBytes-len(b), 0)
		return nil
	}
	for len(b) > 0 {
		if in.prefixLen < messagePrefixBytes {
			n := copy(in.prefix[in.prefixLen:], b)
			b = b[n:]
			if in.prefixLen += n; in.prefixLen < messagePrefixBytes {
				return nil
			}
			if st := in.beginMessage(limit); st != nil {
				return st
			}
		}
		n := min(in.missingBytes, len(b))
		in.appendPartial(b[:n])
		b = b[n:]
		if in.missingBytes > 0 {
			return nil
		}
		in.addMessage(in.partial)
		in.partial, in.prefixLen = message{}, 0
	}
	return nil
}

func (in *recvBuffer) addMessage(m message) {
	in.messages = append(in.messages, m)
	in.unreadBytes += m.sizeBytes()
}

// appendPartial adds data to the partial message. The allocation is at most twice the data received,
// regardless of the length that the prefix announces.
func (in *recvBuffer) appendPartial(b []byte) {
	data := in.partial.data
	if n := len(data) + len(b); n > cap(data) {
		data = append(make([]byte, 0, min(len(data)+in.missingBytes, max(n, 2*cap(data)))), data...)
	}
	in.partial.data = append(data, b...)
	in.missingBytes -= len(b)
}

// beginMessage validates the prefix of a message.
func (in *recvBuffer) beginMessage(limit int) *status.Status {
	n := binary.BigEndian.Uint32(in.prefix[1:])
	switch {
	case in.prefix[0] > 1:
		return status.Newf(codes.Internal, "grpc: received unexpected payload format %d", in.prefix[0])
	case int64(n) > int64(limit):
		return status.Newf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", n, limit)
	}
	in.missingBytes, in.partial.compressed = int(n), in.prefix[0] == 1
	return nil
}

// endError returns the error that follows the last message: io.EOF, unless that message is truncated.
func (in *recvBuffer) endError() error {
	if in.prefixLen > 0 {
		return status.Error(codes.Internal, io.ErrUnexpectedEOF.Error())
	}
	return io.EOF
}

// windowIncrement returns how much to extend the receive window so that the client can send the rest of the
// current message plus streamWindow bytes. It returns 0 while too much data is unread, or if the increment is
// too small to be worth a WINDOW_UPDATE frame.
func (in *recvBuffer) windowIncrement() int {
	n := in.missingBytes + streamWindow - in.unreadBytes - in.window
	if in.ended || in.unreadBytes >= streamWindow || n < streamWindow/2 && in.window >= in.missingBytes {
		return 0
	}
	return max(n, 0)
}

func (x *stream) decode(from message, m any) error {
	data := from.data
	if from.compressed {
		var err error
		if data, err = x.decompress(data); err != nil {
			return err
		}
	}
	if err := x.c.s.opts.Codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, m); err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}

func (x *stream) decompress(data []byte) ([]byte, error) {
	if x.reqHeader.compressor == nil {
		return nil, status.Error(codes.Internal, "grpc: compressed flag set with identity or empty encoding")
	}
	r, err := x.reqHeader.compressor.Decompress(bytes.NewReader(data))
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the message: %v", err)
	}
	limit := x.c.s.opts.MaxReceiveBytes
	out, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to read decompressed data: %v", err)
	}
	if len(out) > limit {
		return nil, status.Errorf(codes.ResourceExhausted, "grpc: received message after decompression larger than max %d", limit)
	}
	return out, nil
}

// encode marshals a message, and compresses it if the client uses compression.
func (x *stream) encode(m any) (mem.BufferSlice, error) {
	data, err := x.c.s.opts.Codec.Marshal(m)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
	}
	if x.reqHeader.compressor == nil {
		return data, nil
	}
	var b bytes.Buffer
	if err := compress(&b, x, data); err != nil {
		data.Free()
		return nil, status.Errorf(codes.Internal, "grpc: error while compressing: %v", err)
	}
	compressed := b.Bytes()
	if mem.IsBelowBufferPoolingThreshold(cap(compressed)) {
		data.Free()
		return mem.BufferSlice{mem.SliceBuffer(compressed)}, nil
	}
	return mem.BufferSlice{mem.NewBuffer(&compressed, uncompressedMessage(data))}, nil
}

// uncompressedMessage acts as the mem.BufferPool of a compressed message. It frees the uncompressed buffers
// only once the compressed data has been sent, because their memory reservation must last that long.
type uncompressedMessage mem.BufferSlice

// Get implements mem.BufferPool. It is never called.
func (uncompressedMessage) Get(n int) *[]byte {
	b := make([]byte, n)
	return &b
}

// Put implements mem.BufferPool.
func (o uncompressedMessage) Put(*[]byte) { mem.BufferSlice(o).Free() }

func compress(dst io.Writer, x *stream, data mem.BufferSlice) error {
	w, err := x.reqHeader.compressor.Compress(dst)
	if err != nil {
		return fmt.Errorf("create compressor: %w", err)
	}
	for _, b := range data {
		if _, err := w.Write(b.ReadOnlyData()); err != nil {
			return fmt.Errorf("write: %w", err)
		}
	}
	if err := w.Close(); err != nil {
		return fmt.Errorf("close compressor: %w", err)
	}
	return nil
}
