package callmetrics

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// GRPCMetrics holds the gRPC server metrics, with the names and labels of go-grpc-middleware, which etcd
// uses. That library looks up a counter by label for every message, which takes as long as renewing a lease,
// so GRPCMetrics resolves each method's counters in advance.
type GRPCMetrics struct {
	rpcsStarted, rpcsHandled, messagesReceived, messagesSent *prometheus.CounterVec
	handlingSeconds                                          *prometheus.HistogramVec // nil if histograms are disabled
}

// MethodMetrics holds the counters of a single gRPC method.
type MethodMetrics struct {
	// RPCsStarted counts RPCs. MessagesReceived and MessagesSent count messages.
	RPCsStarted, MessagesReceived, MessagesSent prometheus.Counter

	labelValues     []string
	grpcMetrics     *GRPCMetrics
	rpcsSucceeded   prometheus.Counter
	handlingSeconds prometheus.Observer // nil if histograms are disabled
}

// NewGRPCMetrics creates the metrics. histograms enables the latency histogram.
func NewGRPCMetrics(histograms bool) *GRPCMetrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help},
			append([]string{"grpc_type", "grpc_service", "grpc_method"}, labels...))
	}
	m := &GRPCMetrics{
		rpcsStarted: counter("grpc_server_started_total", "Total number of RPCs started on the server."),
		rpcsHandled: counter("grpc_server_handled_total",
			"Total number of RPCs completed on the server, regardless of success or failure.", "grpc_code"),
		messagesReceived: counter("grpc_server_msg_received_total", "Total number of RPC stream messages received on the server."),
		messagesSent:     counter("grpc_server_msg_sent_total", "Total number of gRPC stream messages sent by the server."),
	}
	if histograms {
		m.handlingSeconds = prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "grpc_server_handling_seconds", Buckets: prometheus.DefBuckets,
			Help: "The latency of RPCs handled by the server. Exported only with --metrics=extensive.",
		}, []string{"grpc_type", "grpc_service", "grpc_method"})
	}
	return m
}

// Register adds the metrics to a registry.
func (m *GRPCMetrics) Register(r *prometheus.Registry) error {
	err := errors.Join(r.Register(m.rpcsStarted), r.Register(m.rpcsHandled), r.Register(m.messagesReceived), r.Register(m.messagesSent))
	if m.handlingSeconds != nil {
		err = errors.Join(err, r.Register(m.handlingSeconds))
	}
	return err
}

func grpcTypeLabel(m grpc.MethodInfo) string {
	switch {
	case m.IsClientStream && m.IsServerStream:
		return "bidi_stream"
	case m.IsClientStream:
		return "client_stream"
	case m.IsServerStream:
		return "server_stream"
	}
	return "unary"
}

// ForMethod returns the counters of a method, which are exported from then on, even before its first RPC.
func (m *GRPCMetrics) ForMethod(service string, method grpc.MethodInfo) *MethodMetrics {
	labels := []string{grpcTypeLabel(method), service, method.Name}
	c := &MethodMetrics{
		labelValues: labels, grpcMetrics: m,
		RPCsStarted:      m.rpcsStarted.WithLabelValues(labels...),
		MessagesReceived: m.messagesReceived.WithLabelValues(labels...), MessagesSent: m.messagesSent.WithLabelValues(labels...),
	}
	for code := codes.OK; code <= codes.Unauthenticated; code++ {
		handled := m.rpcsHandled.WithLabelValues(append(labels, code.String())...)
		if code == codes.OK {
			c.rpcsSucceeded = handled
		}
	}
	if m.handlingSeconds != nil {
		c.handlingSeconds = m.handlingSeconds.WithLabelValues(labels...)
	}
	return c
}

// ObserveHandled records the status code and latency of a finished RPC.
func (c *MethodMetrics) ObserveHandled(took time.Duration, err error) {
	if err == nil {
		c.rpcsSucceeded.Inc()
	} else {
		s, ok := status.FromError(err)
		if !ok {
			s = status.FromContextError(err)
		}
		c.grpcMetrics.rpcsHandled.WithLabelValues(append(c.labelValues[:3:3], s.Code().String())...).Inc()
	}
	if c.handlingSeconds != nil {
		c.handlingSeconds.Observe(took.Seconds())
	}
}

// ServeAndCountStream serves a stream with next, and counts the RPC and its messages.
func (c *MethodMetrics) ServeAndCountStream(stream grpc.ServerStream, next func(grpc.ServerStream) error) error {
	begin := time.Now()
	c.RPCsStarted.Inc()
	err := next(&messageCountingStream{stream, c})
	c.ObserveHandled(time.Since(begin), err)
	return err
}

type messageCountingStream struct {
	grpc.ServerStream
	methodMetrics *MethodMetrics
}

// SendMsg implements grpc.ServerStream.
func (s *messageCountingStream) SendMsg(m any) error {
	err := s.ServerStream.SendMsg(m)
	s.methodMetrics.MessagesSent.Inc()
	return err
}

// RecvMsg implements grpc.ServerStream.
func (s *messageCountingStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	s.methodMetrics.MessagesReceived.Inc()
	return err
}
