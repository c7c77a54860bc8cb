package callmetrics

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"metastore.io/metastore/server/store/state"
)

// The number of client version labels is bounded, however many different versions clients report.
func TestClientVersionsAreBounded(t *testing.T) {
	c := NewRequestMetrics()
	c.RequestCounter("unary", nil).Inc()
	for i := range 10 * maxClientVersions {
		c.RequestCounter("unary", []string{fmt.Sprint("3.", i)}).Inc()
	}
	if n := testutil.CollectAndCount(c.clientRequestsTotal); n != maxClientVersions+2 {
		t.Errorf("%d labels, want %d and unknown and other", n, maxClientVersions)
	}
	if n := testutil.ToFloat64(c.clientRequestsTotal.WithLabelValues("unary", "3.0")); n != 1 {
		t.Errorf("version 3.0 called %v times, want once", n)
	}
}

// A stream that its client cancels does not count as a stream failure.
func TestStreamFailures(t *testing.T) {
	c := NewRequestMetrics()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	c.ObserveStreamError(t.Context(), "send", "watch", errors.New("broken pipe"))
	c.ObserveStreamError(ended, "send", "watch", errors.New("cancelled"))
	c.ObserveStreamError(t.Context(), "send", "watch", nil)
	if n := testutil.ToFloat64(c.streamFailures.WithLabelValues("send", "watch")); n != 1 {
		t.Errorf("%v streams failed, want 1", n)
	}
}

// Every kind of command that clients can propose has etcd's request type name for metrics.
func TestRequestTypesHaveNames(t *testing.T) {
	for kind := state.KindPut; kind <= state.KindDowngrade; kind++ {
		internal := kind == state.KindMemberPublish || kind == state.KindClusterVersion || kind == state.KindLeaseExpire
		if name := requestTypeByCommandKind[kind]; (name == "") != internal {
			t.Errorf("kind %d is called %q", kind, name)
		}
	}
}

// Measuring a call allocates nothing.
func TestCallMetricsAllocateNothing(t *testing.T) {
	c := NewRequestMetrics()
	version := []string{"3.7"}
	begin := time.Now()
	n := testing.AllocsPerRun(100, func() {
		c.ObserveRequest("Put", time.Since(begin), nil)
		c.ObserveRange(time.Since(begin), nil)
		c.RequestCounter("unary", version).Inc()
	})
	if n != 0 {
		t.Errorf("got %v allocations a call, want 0", n)
	}
}

func BenchmarkCallMetrics(b *testing.B) {
	c := NewRequestMetrics()
	version := []string{"3.7"}
	for b.Loop() {
		c.RequestCounter("unary", version).Inc()
		begin := time.Now()
		c.ObserveRange(time.Since(begin), nil)
		c.ObserveRequest("Range", time.Since(begin), nil)
	}
}
