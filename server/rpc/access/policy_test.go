package access

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/store/state"
)

func TestQuotaOfKeyspaces(t *testing.T) {
	for _, c := range []struct{ members, cas, want int64 }{
		{8000, 0, 2000}, {8000, 50, 50}, {8000, -1, -1}, {-1, 0, -1}, {-9, 0, -1}, {-1, 50, 50},
	} {
		r := NewPolicy(&state.KeyspaceInfo{Settings: state.KeyspaceSettings{QuotaBytes: c.cas}}, c.members, nil)
		if r.QuotaBytes != c.want {
			t.Errorf("members %d, keyspace %d: the quota is %d, want %d", c.members, c.cas, r.QuotaBytes, c.want)
		}
	}
}

// However large the earlier responses were, a range request waits at most maxRangeThrottleDelay.
func TestResponseDelayIsBounded(t *testing.T) {
	r := NewPolicy(&state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 2}}, 0, nil)
	for _, c := range []struct {
		bytes int64
		debt  time.Duration
	}{
		{BytesPerRateLimitToken * 2 * responseBurstSeconds, 0},
		{BytesPerRateLimitToken * 2 * 10, 10 * time.Second},
		{1 << 40, maxRangeThrottleDelay},
		{1 << 40, maxRangeThrottleDelay},
	} {
		r.ChargeResponseBytes(c.bytes)
		if d := r.RangeThrottleDelay(); d > c.debt || d < c.debt-time.Second {
			t.Errorf("after %d bytes more, a list waits for %v, want %v", c.bytes, d, c.debt)
		}
	}
}

// When requests are canceled, in any order, a new request gets their tokens.
func TestCanceledRequestsRefundTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewPolicy(&state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 1}}, 0, nil)
		take := func(want time.Duration) (tokens int) {
			t.Helper()
			tokens, d, err := r.ReserveRequestTokens(0)
			if err != nil || d != want {
				t.Errorf("waits for %v, %v, want %v", d, err, want)
			}
			return tokens
		}
		take(0)
		first, second := take(time.Second), take(2*time.Second)
		take(3 * time.Second)
		if _, _, err := r.ReserveRequestTokens(0); !errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) {
			t.Errorf("the fourth that has to wait: %v", err)
		}
		r.RefundRequestTokens(first)
		r.RefundRequestTokens(second)
		take(2 * time.Second)
	})
}

// Every TLS handshake records its keyspace's CAs, which must not allocate if they are already known.
func TestKnownCAsDoNotAllocate(t *testing.T) {
	var all CATracker
	a, b := map[string]bool{"a": true}, map[string]bool{"b": true}
	all.recordKeyspaceCAs(a)
	all.recordKeyspaceCAs(b)
	if n := testing.AllocsPerRun(1000, func() { all.recordKeyspaceCAs(a) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
	if !all.hasRecordedAllCAs(a) || !all.hasRecordedAllCAs(b) {
		t.Errorf("known: %v", *all.rawKeyspaceCACerts.Load())
	}
}

// The tokens of a request that was not served are available to the next one.
func TestRefund(t *testing.T) {
	r := NewPolicy(&state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 20}}, 0, nil)
	waits := func() bool {
		_, wait, err := r.ReserveRequestTokens(0)
		return err != nil || wait > 0
	}
	for i := range 100 {
		if waits() {
			t.Fatalf("request %d has to wait", i)
		}
		r.RefundRequestTokens(1)
	}
	if waits() || !waits() {
		t.Error("a turn was returned twice, or not at all")
	}
	// A refund is harmless if there is no rate limit.
	NewPolicy(&state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: -1}}, 0, nil).RefundRequestTokens(1)
}

// If stream messages queued behind unary requests, a client could not renew its leases in time.
func TestMessagesDoNotQueueBehindRequests(t *testing.T) {
	r := NewPolicy(&state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 20}}, 0, nil)
	for range 40 {
		if _, _, err := r.ReserveRequestTokens(0); err != nil {
			t.Fatal(err)
		}
	}
	if wait := r.ReserveStreamMessageToken(); wait > 100*time.Millisecond {
		t.Errorf("a message waits for %s", wait)
	}
}

// A large request waits for all its tokens, but gets them even under a low limit.
func TestLargeRequestsCostMoreTokens(t *testing.T) {
	for perSecond, want := range map[int64]time.Duration{2000: 140 * time.Millisecond, 1: 0} {
		r := NewPolicy(&state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: perSecond}}, 0, nil)
		if _, wait, err := r.ReserveRequestTokens(400 * BytesPerRateLimitToken); err != nil || wait < want {
			t.Errorf("at %d a second, it waits for %s: %v", perSecond, wait, err)
		}
	}
}
