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
type Methods struct {
	started, handled, received, sent *prometheus.CounterVec
	latency                          *prometheus.HistogramVec // nil if histograms are disabled
	// methods is keyed by full method name. AddServices fills it before the first RPC, and it is read-only
	// afterwards.
	methods map[string]*Method
}

// Method holds the counters of a single gRPC method.
type Method struct {
	Name string // "/package.Service/Method"
	// RPCsStarted counts RPCs. MessagesReceived and MessagesSent count messages.
	Started, Received, Sent prometheus.Counter

	labels    []string
	parent    *Methods
	succeeded prometheus.Counter
	latency   prometheus.Observer // may be nil
}

// NewMethods creates the metrics. histograms enables the latency histogram.
func NewMethods(histograms bool) *Methods {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, append([]string{"grpc_type", "grpc_service", "grpc_method"}, labels...))
	}
	m := &Methods{
		started:  counter("grpc_server_started_total", "Total number of RPCs started on the server."),
		handled:  counter("grpc_server_handled_total", "Total number of RPCs completed on the server, regardless of success or failure.", "grpc_code"),
		received: counter("grpc_server_msg_received_total", "Total number of RPC stream messages received on the server."),
		sent:     counter("grpc_server_msg_sent_total", "Total number of gRPC stream messages sent by the server."),
		methods:  map[string]*Method{},
	}
	if histograms {
		m.latency = prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "grpc_server_handling_seconds", Buckets: prometheus.DefBuckets,
			Help: "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server.",
		}, []string{"grpc_type", "grpc_service", "grpc_method"})
	}
	return m
}

// Register adds the metrics to a registry.
func (m *Methods) Register(r *prometheus.Registry) error {
	err := errors.Join(r.Register(m.started), r.Register(m.handled), r.Register(m.received), r.Register(m.sent))
	if m.latency != nil {
		err = errors.Join(err, r.Register(m.latency))
	}
	return err
}

// Add creates the counters for all methods of the services, so that they are exported before the first RPC.
// Methods that are already known keep their counters.
func (m *Methods) Add(services map[string]grpc.ServiceInfo) {
	for service, info := range services {
		for _, method := range info.Methods {
			name := "/" + service + "/" + method.Name
			if m.methods[name] == nil {
				m.methods[name] = m.newMethod(methodType(method), service, method.Name)
				m.methods[name].Name = name
			}
		}
	}
}

// Method returns the counters for a full method name.
func (m *Methods) Method(name string) *Method { return m.methods[name] }

func methodType(m grpc.MethodInfo) string {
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

func (m *Methods) newMethod(labels ...string) *Method {
	c := &Method{
		labels: labels, parent: m,
		Started: m.started.WithLabelValues(labels...), Received: m.received.WithLabelValues(labels...), Sent: m.sent.WithLabelValues(labels...),
	}
	for code := codes.OK; code <= codes.Unauthenticated; code++ {
		handled := m.handled.WithLabelValues(append(labels, code.String())...)
		if code == codes.OK {
			c.succeeded = handled
		}
	}
	if m.latency != nil {
		c.latency = m.latency.WithLabelValues(labels...)
	}
	return c
}

// ObserveHandled records the status code and latency of a finished RPC.
func (c *Method) ObserveHandled(took time.Duration, err error) {
	if err == nil {
		c.succeeded.Inc()
	} else {
		s, ok := status.FromError(err)
		if !ok {
			s = status.FromContextError(err)
		}
		c.parent.handled.WithLabelValues(append(c.labels[:3:3], s.Code().String())...).Inc()
	}
	if c.latency != nil {
		c.latency.Observe(took.Seconds())
	}
}

// CountStream serves a stream with next, and counts the RPC and its messages.
func (m *Methods) CountStream(srv any, stream grpc.ServerStream, method string, next grpc.StreamHandler) error {
	c := m.methods[method]
	begin := time.Now()
	c.Started.Inc()
	err := next(srv, &countedStream{stream, c})
	c.ObserveHandled(time.Since(begin), err)
	return err
}

type countedStream struct {
	grpc.ServerStream
	method *Method
}

// SendMsg implements grpc.ServerStream.
func (s *countedStream) SendMsg(m any) error {
	err := s.ServerStream.SendMsg(m)
	s.method.Sent.Inc()
	return err
}

// RecvMsg implements grpc.ServerStream.
func (s *countedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	s.method.Received.Inc()
	return err
}
