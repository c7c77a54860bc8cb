package access

import (
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	// RequestUnitBytes is the size that costs one extra rate limit token, in a request or in its response.
	RequestUnitBytes = 4 << 10
	// maxThrottleDelay is the longest that a request waits for the rate limiter before it is rejected
	// instead.
	maxThrottleDelay = 3 * time.Second
	// responseBurstSeconds is the burst for large responses, in seconds' worth of the request rate. It covers
	// the initial lists of a starting Kubernetes control plane, and is 234 MiB at the default rate.
	responseBurstSeconds = 30
	// maxRangeThrottleDelay is the longest that a range request is delayed because the keyspace's large
	// responses have exceeded its rate limit.
	maxResponseDelay = 30 * time.Second
)

// ReserveRequest takes the rate limit tokens for a request and returns how long the request must wait. If the
// wait would exceed maxThrottleDelay, it returns etcd's "too many requests" error.
func (r *Policy) ReserveRequest(sizeBytes int) (tokens int, wait time.Duration, err error) {
	if r.requests == nil {
		return 0, 0, nil
	}
	now := time.Now()
	tokens = r.tokensFor(sizeBytes)
	for left := tokens; left > 0; left -= r.requests.Burst() {
		wait = r.requests.ReserveN(now, min(left, r.requests.Burst())).DelayFrom(now)
	}
	if wait > maxThrottleDelay {
		r.Refund(tokens)
		return 0, 0, rpctypes.ErrGRPCRequestTooManyRequests
	}
	return tokens, wait, nil
}

// tokensFor returns the cost of a request. The cost is capped at one second's worth of tokens, because a
// large request could otherwise never pass a low limit. The keyspace must have a rate limit.
func (r *Policy) tokensFor(sizeBytes int) int {
	return min(1+sizeBytes/RequestUnitBytes, max(r.requests.Burst(), int(r.requests.Limit())))
}

// ReserveMessage takes the token for a stream message and returns how long the message must wait. Each stream
// has at most one waiting message. Messages have their own limiter so that they do not queue behind unary
// requests, which would make a client lose the leases that it renews over one stream.
func (r *Policy) ReserveMessage() (wait time.Duration) {
	if r.messages == nil {
		return 0
	}
	return r.messages.Reserve().Delay()
}

// RefundMessage returns the token of a message that was not served.
func (r *Policy) RefundMessage() {
	if r.messages != nil {
		r.messages.ReserveN(time.Now(), -1)
	}
}

// Refund returns unused tokens. rate.Reservation.Cancel is no substitute, because it refunds nothing once
// later reservations exist.
func (r *Policy) Refund(tokens int) {
	if tokens > 0 && r.requests != nil {
		r.requests.ReserveN(time.Now(), -tokens)
	}
}

// ChargeResponseBytes takes rate limit tokens for a large response, which can delay later range requests (see
// RangeThrottleDelay).
func (r *Policy) ChargeResponse(responseBytes int64) {
	if r.responses == nil || responseBytes < RequestUnitBytes {
		return
	}
	now := time.Now()
	maxTokens := r.responses.TokensAt(now) + maxResponseDelay.Seconds()*float64(r.responses.Limit())
	for n := min(int(responseBytes/RequestUnitBytes), int(maxTokens)); n > 0; n -= r.responses.Burst() {
		r.responses.ReserveN(now, min(n, r.responses.Burst()))
	}
}

// RangeThrottleDelay returns how long the next range request must wait because the keyspace's large responses
// have exceeded its rate limit. It is at most maxRangeThrottleDelay.
func (r *Policy) ResponseDelay() time.Duration {
	if r.responses == nil {
		return 0
	}
	return max(0, time.Duration(-r.responses.Tokens()/float64(r.responses.Limit())*float64(time.Second)))
}
