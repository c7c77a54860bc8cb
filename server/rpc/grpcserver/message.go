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

// encodedMessage is a received message, still encoded.
type encodedMessage struct {
	data       []byte
	compressed bool
}

// messageOverheadBytes is the memory that an encodedMessage takes in addition to its data.
const messageOverheadBytes = 32

func (m *encodedMessage) sizeBytes() int { return messageOverheadBytes + len(m.data) }

// recvBuffer reassembles the DATA frames of a stream into messages. conn.mu guards it.
type recvBuffer struct {
	// isHTTPBody is set for the body of a plain HTTP request, where each frame becomes one message.
	isHTTPBody        bool
	messages          []encodedMessage
	receivedEndStream bool // the client has sent END_STREAM

	messagePrefix       [messagePrefixBytes]byte
	receivedPrefixBytes int
	// partialMessage is the message that is being received.
	partialMessage encodedMessage
	// remainingMessageBytes is how much of partialMessage, or of an HTTP request body, has not arrived yet.
	remainingMessageBytes int
	// recvWindowBytes is the stream's remaining flow control window for receiving. unreadBytes is the memory
	// of the messages that the handler has not received yet. The request of a unary RPC counts as unread
	// until its handler returns.
	recvWindowBytes, unreadBytes int
}

// sizeBytes returns how many bytes the buffer counts toward the connection's request memory limit. This
// includes any receive window granted beyond streamRecvWindowBytes, because the client may send that data at
// any time.
func (in *recvBuffer) sizeBytes() int {
	return cap(in.partialMessage.data) + in.unreadBytes + max(in.recvWindowBytes-streamRecvWindowBytes, 0)
}

// clear discards all buffered messages.
func (in *recvBuffer) clear() {
	in.messages = nil
	in.partialMessage = encodedMessage{}
	in.unreadBytes = 0
	in.recvWindowBytes = 0
}

// appendData splits received data into messages. If the data is invalid, appendData returns the status to
// send to the client.
func (in *recvBuffer) appendData(b []byte, limit int) *status.Status {
	if in.isHTTPBody && len(b) > 0 {
		in.addMessage(encodedMessage{data: bytes.Clone(b)})
		in.remainingMessageBytes = max(in.remainingMessageBytes-len(b), 0)
		return nil
	}
	for len(b) > 0 {
		if in.receivedPrefixBytes < messagePrefixBytes {
			n := copy(in.messagePrefix[in.receivedPrefixBytes:], b)
			b = b[n:]
			if in.receivedPrefixBytes += n; in.receivedPrefixBytes < messagePrefixBytes {
				return nil
			}
			if st := in.beginMessage(limit); st != nil {
				return st
			}
		}
		n := min(in.remainingMessageBytes, len(b))
		in.appendToPartialMessage(b[:n])
		b = b[n:]
		if in.remainingMessageBytes > 0 {
			return nil
		}
		in.addMessage(in.partialMessage)
		in.partialMessage = encodedMessage{}
		in.receivedPrefixBytes = 0
	}
	return nil
}

func (in *recvBuffer) addMessage(m encodedMessage) {
	in.messages = append(in.messages, m)
	in.unreadBytes += m.sizeBytes()
}

// appendToPartialMessage adds data to the partial message. The allocation is at most twice the data received,
// regardless of the length that the prefix announces.
func (in *recvBuffer) appendToPartialMessage(b []byte) {
	data := in.partialMessage.data
	if n := len(data) + len(b); n > cap(data) {
		data = append(make([]byte, 0, min(len(data)+in.remainingMessageBytes, max(n, 2*cap(data)))), data...)
	}
	in.partialMessage.data = append(data, b...)
	in.remainingMessageBytes -= len(b)
}

// beginMessage parses and validates the five-byte prefix of a gRPC message, which holds the compression flag
// and the length.
func (in *recvBuffer) beginMessage(limit int) *status.Status {
	n := binary.BigEndian.Uint32(in.messagePrefix[1:])
	switch {
	case in.messagePrefix[0] > 1:
		return status.Newf(codes.Internal, "grpc: received unexpected payload format %d", in.messagePrefix[0])
	case int64(n) > int64(limit):
		return status.Newf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", n, limit)
	}
	in.remainingMessageBytes = int(n)
	in.partialMessage.compressed = in.messagePrefix[0] == 1
	return nil
}

// endOfStreamError returns the error that follows the last message: io.EOF, unless that message is truncated.
func (in *recvBuffer) endOfStreamError() error {
	if in.receivedPrefixBytes > 0 {
		return status.Error(codes.Internal, io.ErrUnexpectedEOF.Error())
	}
	return io.EOF
}

// windowIncrement returns how much to extend the receive window so that the client can send the rest of the
// current message plus streamRecvWindowBytes bytes. It returns 0 while too much data is unread, or if the increment is
// too small to be worth a WINDOW_UPDATE frame.
func (in *recvBuffer) windowIncrement() int {
	n := in.remainingMessageBytes + streamRecvWindowBytes - in.unreadBytes - in.recvWindowBytes
	if in.receivedEndStream || in.unreadBytes >= streamRecvWindowBytes {
		return 0
	}
	windowCoversMessage := in.recvWindowBytes >= in.remainingMessageBytes
	if n < streamRecvWindowBytes/2 && windowCoversMessage {
		return 0
	}
	return max(n, 0)
}

func (x *stream) decodeMessage(from encodedMessage, m any) error {
	data := from.data
	if from.compressed {
		var err error
		if data, err = x.decompressMessage(data); err != nil {
			return err
		}
	}
	if err := x.conn.server.opts.Codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, m); err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}

func (x *stream) decompressMessage(data []byte) ([]byte, error) {
	if x.reqHeader.compressor == nil {
		return nil, status.Error(codes.Internal, "grpc: compressed flag set with identity or empty encoding")
	}
	r, err := x.reqHeader.compressor.Decompress(bytes.NewReader(data))
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the message: %v", err)
	}
	limit := x.conn.server.opts.MaxRecvMessageBytes
	out, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to read decompressed data: %v", err)
	}
	if len(out) > limit {
		return nil, status.Errorf(codes.ResourceExhausted, "grpc: received message after decompression larger than max %d", limit)
	}
	return out, nil
}

// encodeMessage marshals a message, and compresses it if the client uses compression.
func (x *stream) encodeMessage(m any) (mem.BufferSlice, error) {
	data, err := x.conn.server.opts.Codec.Marshal(m)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
	}
	if x.reqHeader.compressor == nil {
		return data, nil
	}
	var b bytes.Buffer
	if err := compressMessage(&b, x, data); err != nil {
		data.Free()
		return nil, status.Errorf(codes.Internal, "grpc: error while compressing: %v", err)
	}
	compressed := b.Bytes()
	if mem.IsBelowBufferPoolingThreshold(cap(compressed)) {
		data.Free()
		return mem.BufferSlice{mem.SliceBuffer(compressed)}, nil
	}
	return mem.BufferSlice{mem.NewBuffer(&compressed, uncompressedBufferOwner(data))}, nil
}

// uncompressedBufferOwner holds the uncompressed buffers of a message that is sent compressed. It implements
// mem.BufferPool in order to free them once the compressed data has been sent. Freeing them earlier would
// release the response's memory reservation too soon.
type uncompressedBufferOwner mem.BufferSlice

// Get implements mem.BufferPool. It is never called.
func (uncompressedBufferOwner) Get(n int) *[]byte {
	b := make([]byte, n)
	return &b
}

// Put implements mem.BufferPool.
func (o uncompressedBufferOwner) Put(*[]byte) { mem.BufferSlice(o).Free() }

func compressMessage(dst io.Writer, x *stream, data mem.BufferSlice) error {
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
