package grpcserver

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

var errHeadersSent = errors.New("response headers have already been sent")

// SetHeader implements grpc.ServerStream.
func (x *stream) SetHeader(md metadata.MD) error {
	x.conn.mu.Lock()
	defer x.conn.mu.Unlock()
	if x.headersSent || x.closed {
		return errHeadersSent
	}
	x.responseHeader = metadata.Join(x.responseHeader, md)
	return nil
}

// SendHeader implements grpc.ServerStream.
func (x *stream) SendHeader(md metadata.MD) error {
	if err := x.SetHeader(md); err != nil {
		return err
	}
	x.conn.mu.Lock()
	defer x.conn.mu.Unlock()
	if !x.closed {
		x.sendHeaders()
		x.conn.scheduleWrite()
	}
	return nil
}

// SetTrailer implements grpc.ServerStream.
func (x *stream) SetTrailer(md metadata.MD) {
	x.conn.mu.Lock()
	defer x.conn.mu.Unlock()
	x.responseTrailer = metadata.Join(x.responseTrailer, md)
}

// transportStream implements grpc.ServerTransportStream for a stream. grpc.SetHeader and similar functions
// look it up in the RPC's context.
type transportStream stream

// streamFromContext returns the stream of the RPC in ctx, or nil if another server implementation serves the
// RPC.
func streamFromContext(ctx context.Context) *stream {
	f, _ := grpc.ServerTransportStreamFromContext(ctx).(*transportStream)
	return (*stream)(f)
}

func (f *transportStream) Method() string                  { return f.reqHeader.method.fullName }
func (f *transportStream) SetHeader(md metadata.MD) error  { return (*stream)(f).SetHeader(md) }
func (f *transportStream) SendHeader(md metadata.MD) error { return (*stream)(f).SendHeader(md) }
func (f *transportStream) SetTrailer(md metadata.MD) error {
	(*stream)(f).SetTrailer(md)
	return nil
}
