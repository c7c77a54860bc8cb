package budget

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// These are about the limits of a member with 1 GiB.
const smallBudgetBytes, maxPageBytes = 120 << 20, 240 << 20

// readPage reserves a response that may be oversized, at 1 MiB per millisecond. Aborting the RPC releases the
// response.
func readPage(ctx context.Context, b *Budget, keyspace uint32, conn string, size int) (*Reservation, error) {
	d := b.NewReservationForConn(ctx, conn)
	d.SetKeyspaceID(keyspace)
	defer d.Release()
	var response atomic.Pointer[Reservation]
	err := d.ReadOversized(maxPageBytes, func() { response.Load().Release() }, func(grow func(int) error) error {
		for range size >> 20 {
			if err := grow(1 << 20); err != nil {
				return err
			}
			time.Sleep(time.Millisecond)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	response.Store(d.DetachWithSize(size))
	return response.Load(), nil
}

// Several API servers list pods and other resources at once. All lists succeed, and only one oversized
// response is in memory at a time.
func TestOversizedResponsesAreSequential(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(smallBudgetBytes, smallBudgetBytes, nil)
		var running sync.WaitGroup
		var sending atomic.Int32
		for server := range 5 {
			for _, size := range []int{200 << 20, 74 << 20, 40 << 20, 10 << 20, 3 << 20, 1 << 20} {
				running.Go(func() {
					r, err := readPage(t.Context(), b, 0, fmt.Sprint(server), size)
					if err != nil {
						t.Errorf("a list of %d MiB: %v", size>>20, err)
						return
					}
					defer r.Release()
					if int64(size) > b.MaxReservationBytes() {
						if sending.Add(1) > 1 {
							t.Error("two oversized responses are in memory")
						}
						defer sending.Add(-1)
					}
					time.Sleep(time.Duration(size>>20) * 5 * time.Millisecond) // simulate the time to send the response
				})
			}
		}
		running.Wait()
		if _, err := readPage(t.Context(), b, 0, "a", maxPageBytes+1<<20); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("beyond the maximum: %v", err)
		}
		b.isHeapExhausted = func() bool { return true }
		if _, err := readPage(t.Context(), b, 0, "a", 74<<20); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("with a full heap: %v", err)
		}
		if b.UsedBytes() != 0 || len(b.oversizedQueue) != 0 {
			t.Errorf("%d bytes and %d oversized responses are left", b.UsedBytes(), len(b.oversizedQueue))
		}
	})
}

// Clients that read at 10 MiB/s and retry do not abort each other's lists.
func TestSlowReadersFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(smallBudgetBytes, smallBudgetBytes, nil)
		var running sync.WaitGroup
		for server := range 3 {
			running.Go(func() {
				r, err := readPage(t.Context(), b, 0, fmt.Sprint(server), 200<<20)
				for errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
					r, err = readPage(t.Context(), b, 0, fmt.Sprint(server), 200<<20)
				}
				if err != nil {
					t.Error(err)
					return
				}
				defer r.Release()
				time.Sleep(20 * time.Second)
				b.mu.Lock()
				defer b.mu.Unlock()
				if r.oversized == nil {
					t.Error("the response was aborted")
				}
			})
		}
		running.Wait()
	})
}

// An unread response that fits into the budget does not delay an oversized one.
func TestResponseMovesBackIntoBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(smallBudgetBytes, smallBudgetBytes, nil)
		unread, err := readPage(t.Context(), b, 0, "stalled", 20<<20)
		if err != nil {
			t.Fatal(err)
		}
		defer unread.Release()
		began := time.Now()
		r, err := readPage(t.Context(), b, 0, "other", 100<<20)
		if took := time.Since(began); err != nil || took > time.Second || b.UsedBytes() != 20<<20 {
			t.Fatalf("the list took %s, with %d bytes in the budget: %v", took, b.UsedBytes(), err)
		}
		r.Release()
	})
}

// A tenant that never reads its oversized responses does not delay ordinary responses, and delays the oversized
// response of another keyspace by one send timeout, however many it has queued.
func TestUnreadOversizedResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(smallBudgetBytes, smallBudgetBytes, nil)
		if _, err := readPage(t.Context(), b, 1, "first", 100<<20); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * defaultOversizedSendTimeout / 2)
		if len(b.oversizedQueue) != 1 {
			t.Fatal("a response that blocked no other was aborted")
		}
		errs := make([]error, 10)
		var queued sync.WaitGroup
		for i := range errs {
			queued.Go(func() { _, errs[i] = readPage(t.Context(), b, 1, fmt.Sprint(i), 100<<20) })
		}
		time.Sleep(time.Second)
		if b.UsedBytes() != 0 {
			t.Errorf("queued RPCs hold %d bytes", b.UsedBytes())
		}
		for _, tc := range []struct {
			size int
			want time.Duration
		}{{15 << 20, 15 * time.Millisecond}, {100 << 20, defaultOversizedSendTimeout}} {
			began := time.Now()
			r, err := readPage(t.Context(), b, 2, "other", tc.size)
			if took := time.Since(began); err != nil || took > tc.want {
				t.Fatalf("a list of %d MiB in another keyspace took %s: %v", tc.size>>20, took, err)
			}
			r.Release()
		}
		queued.Wait()
		if !slices.ContainsFunc(errs, func(err error) bool { return errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) }) {
			t.Errorf("no queued RPC timed out: %v", errs)
		}
	})
}
