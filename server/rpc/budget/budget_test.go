package budget

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/sys/pace"
)

// Connections that never release memory leave some for later connections.
func TestConnectionsCannotExhaustBudget(t *testing.T) {
	b := New(1<<20, 1<<20, nil)
	b.WaitTimeout = time.Nanosecond
	for i := range 20 {
		conn := b.NewReservationForConn(t.Context(), fmt.Sprint(i))
		for b.reserveBytes(&conn, 1<<10) == nil {
		}
		if conn.heldBytes < 16<<10 {
			t.Errorf("connection %d got %d bytes", i, conn.heldBytes)
		}
		conn.DetachWithSize(int(conn.heldBytes)) // simulate a response that the client never reads
	}
	if b.usedBytes > b.limitBytes {
		t.Errorf("%d bytes are used of %d", b.usedBytes, b.limitBytes)
	}
}

// Many clients of one keyspace that do not read their responses leave memory for other keyspaces.
func TestKeyspaceCannotExhaustBudget(t *testing.T) {
	b := New(1<<20, 1<<20, nil)
	b.WaitTimeout = time.Nanosecond
	for i := range 200 {
		d := b.NewReservationForConn(t.Context(), fmt.Sprint(i))
		d.SetKeyspaceID(1)
		for b.reserveBytes(&d, 1<<10) == nil {
		}
		d.DetachWithSize(int(d.heldBytes)) // simulate a response that the client never reads
	}
	for conn, keyspace := range map[string]uint32{"of another keyspace": 2, "of the default keyspace": 0} {
		d := b.NewReservationForConn(t.Context(), conn)
		d.SetKeyspaceID(keyspace)
		if err := b.reserveBytes(&d, 100<<10); err != nil {
			t.Errorf("no room for a client %s: %v", conn, err)
		}
	}
}

// Large ranges that do not fit together are read sequentially, and none fails.
func TestLargeResponsesFinish(t *testing.T) {
	const limit = 200 << 20
	for _, tc := range []struct {
		keyspaces  int // 0 means that only the default keyspace is used
		lists      int
		bytesOfOne int
	}{
		{0, 2, 70 << 20}, {0, 5, 50 << 20}, {0, 25, 40 << 20}, {0, 60, 10 << 20},
		{1, 5, 40 << 20}, {3, 15, 40 << 20}, {50, 50, 10 << 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := New(limit, limit, nil)
			var running sync.WaitGroup
			for i := range tc.lists {
				running.Go(func() {
					d := b.NewReservationForConn(t.Context(), fmt.Sprint(i))
					if tc.keyspaces > 0 {
						d.SetKeyspaceID(uint32(1 + i%tc.keyspaces))
					}
					for range tc.bytesOfOne >> 20 {
						if err := d.Grow(1 << 20); err != nil {
							t.Errorf("%+v: list %d has %d MiB: %v", tc, i, d.heldBytes>>20, err)
							break
						}
						time.Sleep(time.Millisecond) // simulate the time to read from the store
					}
					answer := d.DetachWithSize(tc.bytesOfOne)
					time.Sleep(50 * time.Millisecond) // simulate the time to send the response
					answer.Release()
				})
			}
			running.Wait()
			if b.UsedBytes() != 0 || b.largeResponsePermit != nil || b.bytesReservedWithoutPermit != 0 ||
				len(b.bytesWithoutPermitByKeyspace) != 0 {
				t.Errorf("%+v: %d bytes are used at last, %d begun, %v; the turn: %+v", tc, b.UsedBytes(),
					b.bytesReservedWithoutPermit, b.bytesWithoutPermitByKeyspace, b.largeResponsePermit)
			}
		})
	}
}

// A client that does not read its first response cannot finish a second one. It loses the exclusive right to
// build a large response (largeResponsePermit), so that other clients can proceed.
func TestSlowClientLosesToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(200<<20, 200<<20, nil)
		list := func(conn string, size int) (*Reservation, error) {
			d := b.NewReservationForConn(t.Context(), conn)
			defer d.Release()
			for range size >> 20 {
				if err := d.Grow(1 << 20); err != nil {
					return nil, err
				}
			}
			return d.DetachWithSize(size), nil
		}
		first, err := list("slow", 60<<20)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			if _, err := list("slow", 60<<20); err == nil {
				t.Error("a connection got more than its share")
			}
		}()
		time.Sleep(time.Second) // let the second read block on the budget
		if _, err := list("other", 40<<20); err != nil {
			t.Error(err)
		}
		first.Release()
	})
}

// readList reserves a response in chunks of 64 KiB.
func readList(ctx context.Context, b *Budget, keyspace uint32, conn string, size int) (*Reservation, error) {
	d := b.NewReservationForConn(ctx, conn)
	d.SetKeyspaceID(keyspace)
	defer d.Release()
	for range size >> 16 {
		if err := d.Grow(1 << 16); err != nil {
			return nil, err
		}
	}
	return d.DetachWithSize(size), nil
}

// A keyspace with an unread response cannot finish its next range. Other keyspaces do not have to wait for
// that range to fail.
func TestBlockedKeyspaceLosesToken(t *testing.T) {
	for name, unreadBytes := range map[string]int{"the keyspace's share": 60 << 20, "the connection's share": 10 << 20} {
		synctest.Test(t, func(t *testing.T) {
			b := New(200<<20, 200<<20, nil)
			unread, err := readList(t.Context(), b, 1, "unread", unreadBytes)
			if err != nil {
				t.Fatal(err)
			}
			second := make(chan error)
			go func() {
				_, err := readList(t.Context(), b, 1, "second", 72<<20)
				second <- err
			}()
			synctest.Wait() // wait until the read holds largeResponsePermit and blocks on the budget
			began := time.Now()
			other, err := readList(t.Context(), b, 2, "other", 20<<20)
			if took := time.Since(began); err != nil || took > defaultWaitTimeout/10 {
				t.Fatalf("%s: the list of another keyspace took %s: %v", name, took, err)
			}
			other.Release()
			unread.Release()
			if err := <-second; err != nil {
				t.Errorf("%s: the list that has lost its turn: %v", name, err)
			}
		})
	}
}

// Large ranges that are blocked in one keyspace do not make the short ranges of another keyspace wait for
// largeResponsePermit.
func TestShortListNeedsNoToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(200<<20, 200<<20, nil)
		reading := b.NewReservationForConn(t.Context(), "reading")
		if err := errors.Join(reading.Grow(1<<20), reading.Grow(4<<20)); err != nil { // this reservation acquires largeResponsePermit
			t.Fatal(err)
		}
		for i := range 20 {
			go func() { _, _ = readList(t.Context(), b, 1, fmt.Sprint(i), 10<<20) }() // this read blocks until the test ends
		}
		synctest.Wait()
		began := time.Now()
		if _, err := readList(t.Context(), b, 2, "other", 1<<20); err != nil || time.Since(began) > 0 {
			t.Errorf("the short list took %s: %v", time.Since(began), err)
		}
	})
}

// A long read yields to other requests. A short read is not paced, and neither is a read on an idle member.
func TestLongListsPause(t *testing.T) {
	for _, tc := range []struct {
		pieces, others int
		want           time.Duration
	}{{64, 1, 0}, {640, 0, 0}, {640, 1, 570 * time.Millisecond}} {
		synctest.Test(t, func(t *testing.T) {
			defer pace.YieldCPUsWhen(1, func() bool { return tc.others > 0 })()
			b := New(1<<30, 1<<30, pace.New)
			list, paused := b.NewReservationForConn(t.Context(), "a"), time.Duration(0)
			for range tc.pieces {
				time.Sleep(time.Millisecond) // simulate the time to read from the store
				begin := time.Now()
				if err := list.Grow(16 << 10); err != nil {
					t.Fatal(err)
				}
				paused += time.Since(begin)
			}
			if paused < tc.want || tc.want == 0 && paused > 0 {
				t.Errorf("%d pieces beside %d others: paused for %s, want %s", tc.pieces, tc.others, paused, tc.want)
			}
		})
	}
}

func TestBudgetWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(1000, 1000, nil)
		call := b.NewReservationForConn(t.Context(), "a")
		first := call.DetachWithSize(900)
		got := make(chan error, 1)
		reserve := func(ctx context.Context, conn string, n int64) error {
			d := b.NewReservationForConn(ctx, conn)
			return b.reserveBytes(&d, n)
		}
		go func() { got <- reserve(t.Context(), "b", 300) }()
		synctest.Wait()
		if err := reserve(t.Context(), "c", 800); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
			t.Errorf("with too many waiting: %v", err)
		}
		first.Release()
		call.Release()
		first.Release() // a second Release has no effect
		if err := <-got; err != nil {
			t.Errorf("after there was room: %v", err)
		}
		began := time.Now()
		if err := reserve(t.Context(), "d", 800); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) ||
			time.Since(began) != defaultWaitTimeout {
			t.Errorf("without room: %v after %s", err, time.Since(began))
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := reserve(ctx, "d", 800); !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled: %v", err)
		}
		over := b.NewReservationForConn(ctx, "d")
		if err := over.Grow(1); !errors.Is(err, context.Canceled) {
			t.Errorf("the read of a call that is over: %v", err)
		}
		if b.usedBytes != 300 || b.awaitedBytes != 0 || len(b.bytesByClient) != 1 {
			t.Errorf("used %d, wanted %d, held %v", b.usedBytes, b.awaitedBytes, b.bytesByClient)
		}
	})
}

// Behind a proxy, all clients share one connection. Slow readers that hold its share do not block the moderate
// responses of the others, and all of them together still leave memory for other connections.
func TestModerateResponsesExceedConnectionShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 128 << 20
		b := New(limit, limit, nil)
		if _, err := readList(t.Context(), b, 0, "proxy", limit/8*3); err != nil {
			t.Fatal(err)
		}
		if _, err := readList(t.Context(), b, 0, "proxy", limit/32); err == nil {
			t.Error("a large response exceeded the connection's share")
		}
		for err := error(nil); err == nil; {
			_, err = readList(t.Context(), b, 0, "proxy", limit/64)
		}
		if used := b.UsedBytes(); used != limit/8*5 {
			t.Errorf("the connection holds %d bytes, want %d", used, limit/8*5)
		}
		if _, err := readList(t.Context(), b, 0, "other", limit/16); err != nil {
			t.Errorf("another connection: %v", err)
		}
	})
}

func TestUnreservedResponseBeyondShareIsOverdraft(t *testing.T) {
	b := New(8<<20, 8<<20, nil)
	for i, want := range []bool{false, false, false, true} {
		d := b.NewReservationForConn(t.Context(), "a")
		if got := d.DetachWithSize(1 << 20).IsOverdraft(); got != want {
			t.Errorf("response %d is an overdraft: %t, want %t", i, got, want)
		}
	}
}
