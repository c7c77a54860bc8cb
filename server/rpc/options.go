package rpc

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// requestOverheadBytes is how much larger than MaxRequestBytes an encoded message may be, as in etcd.
const requestOverheadBytes = 512 << 10

// Options are the settings of the API. If a field is zero, the default at the end of its comment counts.
type Options struct {
	// MaxRequestBytes is the size of the largest request that changes something. 1.5 MiB.
	MaxRequestBytes int
	// MaxTxnOps is how many operations a branch of a transaction may have. 128.
	MaxTxnOps int
	// QuotaBytes is how much the store may hold; negative: there is no limit. 2 GiB.
	QuotaBytes int64
	// MaxConcurrentStreams is how many calls a connection may have at a time. No limit.
	MaxConcurrentStreams uint32
	// RequestsBytes bounds the commands that wait, of all clients together; beyond it, calls are
	// refused. ResponsesBytes bounds the responses that are being read or are not sent yet; beyond it,
	// calls wait for a while and are then refused. Small requests and responses do not count, see budget.FreeBytes.
	// 256 MiB, 4 GiB.
	RequestsBytes, ResponsesBytes int64
	// AnswerBytes is how large the answer to a write may be, if that is more than for a read. The client
	// cannot ask for it again in parts. The default is 256 MiB.
	AnswerBytes int64
	// KeepAliveMinTime is the shortest time between two pings of a client. A client that pings more
	// often is disconnected. 5 s.
	KeepAliveMinTime time.Duration
	// KeepAliveInterval is the time after which a silent client is pinged. KeepAliveTimeout is how
	// long the client may take to answer. 2 h, 20 s.
	KeepAliveInterval, KeepAliveTimeout time.Duration
	// WarnRequestAfter is the time after which a unary call is logged as slow. 300 ms.
	WarnRequestAfter time.Duration
	// StopOnDefrag makes the gRPC health service answer NOT_SERVING during a Defragment.
	StopOnDefrag bool
	// Histograms adds to the metrics how long calls take.
	Histograms bool
	// MinLeaseSeconds is the shortest time to live of a lease. If a client asks for less, it gets this
	// time. 1.
	MinLeaseSeconds int64
	// LeaderLossTimeout is how long a stream that requires a leader goes on without one. 3 s, which
	// are three election timeouts.
	LeaderLossTimeout time.Duration
	// SnapshotDir is where uploaded snapshots are stored while they are imported. The system's
	// temporary directory.
	SnapshotDir string
	// DataSinceMillis is metastorepb.ChangesResponse.DataSince.
	DataSinceMillis int64
	// Settings are the settings of this member, as text for clients that ask for its status.
	Settings string
	// Auth is how callers prove who they are.
	Auth AuthOptions
	// Keyspaces are the keyspaces beside the default one; nil: there can be none. A host name inside
	// one of KeyspaceDomains leads to them. Without a domain, no name does.
	Keyspaces       Keyspaces
	KeyspaceDomains []string
	// TrustsClientsOf tells whether the members take client certificates of an authority; nil: of
	// none.
	TrustsClientsOf func(authority *x509.Certificate) bool
	// IsAdministrator tells whether the client of a connection has a certificate that makes it an
	// administrator, see isForAdministrators. Nil: administrators have no authority of their own.
	IsAdministrator func(client *tls.ConnectionState) bool
	// Registry gets the metrics, and /metrics shows what it has. Nil: a new one, which also has the
	// metrics of Go and of the process.
	Registry *prometheus.Registry
	Logger   *slog.Logger
}

func (o Options) withDefaults() Options {
	setDefault(&o.MaxRequestBytes, 1536<<10)
	setDefault(&o.MaxTxnOps, 128)
	setDefault(&o.QuotaBytes, 2<<30)
	setDefault(&o.MaxConcurrentStreams, math.MaxUint32)
	setDefault(&o.RequestsBytes, 256<<20)
	setDefault(&o.ResponsesBytes, 4<<30)
	setDefault(&o.AnswerBytes, 256<<20)
	// There is always room for the largest request, and for a response with an equally large value.
	o.RequestsBytes = max(o.RequestsBytes, 4*int64(o.MaxRequestBytes))
	o.ResponsesBytes = max(o.ResponsesBytes, 8*int64(o.MaxRequestBytes))
	setDefault(&o.KeepAliveMinTime, 5*time.Second)
	setDefault(&o.KeepAliveInterval, 2*time.Hour)
	setDefault(&o.KeepAliveTimeout, 20*time.Second)
	setDefault(&o.WarnRequestAfter, 300*time.Millisecond)
	setDefault(&o.MinLeaseSeconds, 1)
	setDefault(&o.LeaderLossTimeout, 3*time.Second)
	if o.Registry == nil {
		o.Registry = prometheus.NewRegistry()
		o.Registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
