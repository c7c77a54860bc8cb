package access

import (
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	// BytesPerRateLimitToken is the number of request or response bytes that cost one additional rate limit
	// token.
	BytesPerRateLimitToken = 4 << 10
	// maxThrottleDelay is the longest that a request waits for the rate limiter before it is rejected
	// instead.
	maxThrottleDelay = 3 * time.Second
	// responseBurstSeconds is the burst size of the rate limiter for large responses, in seconds of its
	// refill rate. At the default rate the burst is 234 MiB, which covers the initial list requests of a
	// starting Kubernetes control plane.
	responseBurstSeconds = 30
	// maxRangeThrottleDelay is the longest that a range request is delayed because the keyspace's large
	// responses have exceeded its rate limit.
	maxRangeThrottleDelay = 30 * time.Second
	// minReplicaControlRate is the burst size of ReserveReplicaControlToken, and its lowest rate per second.
	minReplicaControlRate = 20
)

// ReserveRequestTokens takes the rate limit tokens for a request and returns how long the request must wait. If the
// wait would exceed maxThrottleDelay, it returns etcd's "too many requests" error.
//
// While large requests wait, small ones overtake them, at up to half of the rate. They still take their tokens, which
// delays the requests that arrive later, so the total rate holds. One large request may always wait, or else a flood
// of small ones would keep the queue too full for any.
func (r *Policy) ReserveRequestTokens(sizeBytes int) (tokens int, wait time.Duration, err error) {
	if r.requestLimiter == nil {
		return 0, 0, nil
	}
	now := time.Now()
	tokens = r.tokensForRequest(sizeBytes)
	for left := tokens; left > 0; left -= r.requestLimiter.Burst() {
		wait = r.requestLimiter.ReserveN(now, min(left, r.requestLimiter.Burst())).DelayFrom(now)
	}
	if wait == 0 {
		return tokens, 0, nil
	}
	r.queueMu.Lock()
	defer r.queueMu.Unlock()
	isLarge := sizeBytes >= BytesPerRateLimitToken
	isBehindLarge := now.Before(r.largeWaitsUntil)
	switch {
	case !isLarge && isBehindLarge && r.overtakeLimiter.AllowN(now, 1):
		return tokens, 0, nil
	case isLarge && !isBehindLarge:
		wait = min(wait, maxThrottleDelay)
	case wait > maxThrottleDelay:
		r.RefundRequestTokens(tokens)
		return 0, 0, rpctypes.ErrGRPCRequestTooManyRequests
	}
	if until := now.Add(wait); isLarge && until.After(r.largeWaitsUntil) {
		r.largeWaitsUntil = until
	}
	return tokens, wait, nil
}

// ReserveReplicaControlToken is like ReserveRequestTokens, for a small request with which a replica connects to the
// keyspace or changes its fence. If these queued behind the tenant's requests, a replica could time out before it has
// removed the fence of a failed promotion, and neither side would accept writes. They cannot be free, because a fence
// is a Raft entry that the tenant can write too. The token is never refunded.
func (r *Policy) ReserveReplicaControlToken() (wait time.Duration, err error) {
	if r.replicaControlLimiter == nil {
		return 0, nil
	}
	now := time.Now()
	if wait = r.replicaControlLimiter.ReserveN(now, 1).DelayFrom(now); wait > maxThrottleDelay {
		r.replicaControlLimiter.ReserveN(now, -1)
		return 0, rpctypes.ErrGRPCRequestTooManyRequests
	}
	return wait, nil
}

// tokensForRequest returns how many rate limit tokens a request costs. The cost is capped at one second's
// worth of tokens, because a low rate limit would otherwise always reject large requests. The keyspace must
// have a rate limit.
func (r *Policy) tokensForRequest(sizeBytes int) int {
	return min(1+sizeBytes/BytesPerRateLimitToken, max(r.requestLimiter.Burst(), int(r.requestLimiter.Limit())))
}

// ReserveStreamMessageToken takes a rate limit token for a message that a client sent on a stream, and
// returns how long the message must wait. Each stream has at most one waiting message.
//
// Streams have a separate rate limiter. If lease keep-alives had to queue behind unary requests, the client's
// leases could expire.
func (r *Policy) ReserveStreamMessageToken() (wait time.Duration) {
	if r.streamMessageLimiter == nil {
		return 0
	}
	return r.streamMessageLimiter.Reserve().Delay()
}

// RefundStreamMessageToken gives the rate limiter back the token of a stream message that was not served.
func (r *Policy) RefundStreamMessageToken() {
	if r.streamMessageLimiter != nil {
		r.streamMessageLimiter.ReserveN(time.Now(), -1)
	}
}

// RefundRequestTokens gives unused tokens back to the rate limiter. It does not use rate.Reservation.Cancel,
// because that refunds nothing once later reservations exist.
func (r *Policy) RefundRequestTokens(tokens int) {
	if tokens > 0 && r.requestLimiter != nil {
		r.requestLimiter.ReserveN(time.Now(), -tokens)
	}
}

// ChargeResponseBytes takes rate limit tokens for a large response, which can delay later range requests (see
// RangeThrottleDelay).
func (r *Policy) ChargeResponseBytes(responseBytes int64) {
	if r.responseSizeLimiter == nil || responseBytes < BytesPerRateLimitToken {
		return
	}
	now := time.Now()
	maxTokens := r.responseSizeLimiter.TokensAt(now) + maxRangeThrottleDelay.Seconds()*float64(r.responseSizeLimiter.Limit())
	for n := min(int(responseBytes/BytesPerRateLimitToken), int(maxTokens)); n > 0; n -= r.responseSizeLimiter.Burst() {
		r.responseSizeLimiter.ReserveN(now, min(n, r.responseSizeLimiter.Burst()))
	}
}

// RangeThrottleDelay returns how long the next range request must wait because the keyspace's large responses
// have exceeded its rate limit. It is at most maxRangeThrottleDelay.
func (r *Policy) RangeThrottleDelay() time.Duration {
	if r.responseSizeLimiter == nil {
		return 0
	}
	return max(0, time.Duration(-r.responseSizeLimiter.Tokens()/float64(r.responseSizeLimiter.Limit())*float64(time.Second)))
}
