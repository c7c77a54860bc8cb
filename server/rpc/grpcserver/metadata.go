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
	x.c.mu.Lock()
	defer x.c.mu.Unlock()
	if x.headersSent || x.closed {
		return errHeadersSent
	}
	x.header = metadata.Join(x.header, md)
	return nil
}

// SendHeader implements grpc.ServerStream.
func (x *stream) SendHeader(md metadata.MD) error {
	if err := x.SetHeader(md); err != nil {
		return err
	}
	x.c.mu.Lock()
	defer x.c.mu.Unlock()
	if !x.closed {
		x.sendHeaders()
		x.c.scheduleWrite()
	}
	return nil
}

// SetTrailer implements grpc.ServerStream.
func (x *stream) SetTrailer(md metadata.MD) {
	x.c.mu.Lock()
	defer x.c.mu.Unlock()
	x.trailer = metadata.Join(x.trailer, md)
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

func (f *transportStream) Method() string                  { return f.reqHeader.method.name }
func (f *transportStream) SetHeader(md metadata.MD) error  { return (*stream)(f).SetHeader(md) }
func (f *transportStream) SendHeader(md metadata.MD) error { return (*stream)(f).SendHeader(md) }
func (f *transportStream) SetTrailer(md metadata.MD) error {
	(*stream)(f).SetTrailer(md)
	return nil
}
