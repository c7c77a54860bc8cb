package grpcserver

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // for the compressed calls
	"google.golang.org/grpc/interop"
	testpb "google.golang.org/grpc/interop/grpc_testing"
)

// These are gRPC's own interoperability tests. After a failure, they print the reason and end the test
// program.
func TestInteroperability(t *testing.T) {
	s := NewServer(options())
	testpb.RegisterTestServiceServer(s, interop.NewTestServer())
	r := serve(t, "transport", s, grpc.WithStreamInterceptor(cancelFirst))
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	client := testpb.NewTestServiceClient(r.conn)
	for _, compressed := range [][]grpc.CallOption{nil, {grpc.UseCompressor("gzip")}} {
		for _, test := range []func(context.Context, testpb.TestServiceClient, ...grpc.CallOption){
			interop.DoEmptyUnaryCall, interop.DoLargeUnaryCall, interop.DoClientStreaming, interop.DoServerStreaming,
			interop.DoPingPong, interop.DoEmptyStream, interop.DoTimeoutOnSleepingServer, interop.DoCancelAfterBegin,
			interop.DoCancelAfterFirstResponse, interop.DoCustomMetadata, interop.DoStatusCodeAndMessage, interop.DoSpecialStatusMessage,
		} {
			test(ctx, client, compressed...)
		}
	}
	interop.DoUnimplementedService(ctx, testpb.NewUnimplementedServiceClient(r.conn))
	interop.DoUnimplementedMethod(ctx, r.conn)
	if ctx.Err() != nil {
		t.Errorf("it took more than %v", waitLimit.Round(time.Second))
	}
}

// cancelFirst is a client interceptor that suppresses CloseSend on a canceled stream. gRPC's client handles a
// cancellation on another goroutine, so CloseSend could reach the server first, and any server would then
// correctly respond with OK.
func cancelFirst(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, cc, method, options...)
	if err != nil {
		return nil, err
	}
	return cancelFirstStream{stream, ctx}, nil
}

type cancelFirstStream struct {
	grpc.ClientStream
	ctx context.Context
}

func (s cancelFirstStream) CloseSend() error {
	if s.ctx.Err() == nil {
		return s.ClientStream.CloseSend()
	}
	return nil
}
