package member

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
)

// A timeout counts as success if the request reached the member, which continues in the background. If the
// member was not reached, the call must fail.
func TestMaintenanceTimeouts(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	busy, silent := serve(t, &server{}), "http://"+l.Addr().String()
	e := NewEtcdClient(Options{AdminRequestTimeout: 2 * time.Second})
	for name, c := range map[string]struct {
		call func(context.Context) error
		ok   bool
	}{
		"defragment a busy member":   {func(ctx context.Context) error { return e.Defragment(ctx, busy) }, true},
		"defragment a silent member": {func(ctx context.Context) error { return e.Defragment(ctx, silent) }, false},
		"compact by a silent member": {func(ctx context.Context) error { return e.Compact(ctx, []string{silent}, 7) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if err := c.call(t.Context()); (err == nil) != c.ok {
				t.Errorf("%v", err)
			}
		})
	}
}

// The client and the member have the same deadline, so the member may fail the RPC first.
func TestMemberNoticesTheDeadlineFirst(t *testing.T) {
	ended := serve(t, &server{defragment: grpcstatus.Error(codes.DeadlineExceeded, "stream terminated by RST_STREAM")})
	if err := NewEtcdClient(Options{}).Defragment(t.Context(), ended); err != nil {
		t.Error(err)
	}
}

func TestDefragmentReportsFullVolume(t *testing.T) {
	for _, c := range []struct {
		answer error
		noRoom bool
	}{
		{grpcstatus.Error(codes.ResourceExhausted, "not enough free disk space to defragment: 5 MiB are missing"), true},
		{grpcstatus.Error(codes.Unavailable, "the member stops"), false},
	} {
		err := NewEtcdClient(Options{}).Defragment(t.Context(), serve(t, &server{defragment: c.answer}))
		if err == nil || errors.Is(err, ErrVolumeFull) != c.noRoom {
			t.Errorf("%v became %v", c.answer, err)
		}
	}
}
