package access

import (
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	// RequestUnitBytes: a request takes another turn for each RequestUnitBytes of its size. Its answer
	// counts in the same way.
	RequestUnitBytes = 4 << 10
	// turnWait is how long a request waits at most for its turn.
	turnWait = 3 * time.Second
	// answerSeconds: large answers may use the request rate of so many seconds in advance, as when a
	// control plane starts. With the default rate, these are 234 MiB.
	answerSeconds = 30
	// answerWait is how long a list waits at most after too many large answers.
	answerWait = 30 * time.Second
)

// Take takes the turns of a request, and returns how long the request has to wait for them. If that
// is too long, it refuses the request with the error of an overloaded member.
func (r *Rules) Take(sizeBytes int) (turns int, wait time.Duration, err error) {
	if r.requests == nil {
		return 0, 0, nil
	}
	now := time.Now()
	turns = r.turns(sizeBytes)
	for left := turns; left > 0; left -= r.requests.Burst() {
		wait = r.requests.ReserveN(now, min(left, r.requests.Burst())).DelayFrom(now)
	}
	if wait > turnWait {
		r.GiveBack(turns)
		return 0, 0, rpctypes.ErrGRPCRequestTooManyRequests
	}
	return turns, wait, nil
}

// turns is how many turns a request takes. It is at most the turns of one second, or a large request would
// wait for ever under a low limit. The keyspace must have a limit.
func (r *Rules) turns(sizeBytes int) int {
	return min(1+sizeBytes/RequestUnitBytes, max(r.requests.Burst(), int(r.requests.Limit())))
}

// TakeMessage takes the turn of a stream's message, and returns how long the message has to wait for
// it. A stream has one message wait at a time. So messages don't queue behind other requests: a client
// that renews its leases over one stream would lose them.
func (r *Rules) TakeMessage() (wait time.Duration) {
	if r.messages == nil {
		return 0
	}
	return r.messages.Reserve().Delay()
}

// ReturnMessage returns the turn of a message that was not served.
func (r *Rules) ReturnMessage() {
	if r.messages != nil {
		r.messages.ReserveN(time.Now(), -1)
	}
}

// GiveBack returns turns that were not used. rate.Reservation.Cancel would give back nothing if
// others have taken turns since.
func (r *Rules) GiveBack(turns int) {
	if turns > 0 && r.requests != nil {
		r.requests.ReserveN(time.Now(), -turns)
	}
}

// Charge counts a large answer. Later lists wait for it, see Debt.
func (r *Rules) Charge(answerBytes int64) {
	if r.answers == nil || answerBytes < RequestUnitBytes {
		return
	}
	now := time.Now()
	most := r.answers.TokensAt(now) + answerWait.Seconds()*float64(r.answers.Limit())
	for n := min(int(answerBytes/RequestUnitBytes), int(most)); n > 0; n -= r.answers.Burst() {
		r.answers.ReserveN(now, min(n, r.answers.Burst()))
	}
}

// Debt is how long the next list has to wait because of large answers before it. It is at most
// answerWait.
func (r *Rules) Debt() time.Duration {
	if r.answers == nil {
		return 0
	}
	return max(0, time.Duration(-r.answers.Tokens()/float64(r.answers.Limit())*float64(time.Second)))
}
