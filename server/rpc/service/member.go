package service

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc/health"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/callmetrics"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/protection"
	"metastore.io/metastore/server/rpc/recorder"
	"metastore.io/metastore/server/rpc/replication"
	"metastore.io/metastore/server/rpc/top"
	"metastore.io/metastore/server/store/engine"
)

// Options holds a member's settings, which rpc.Options documents, and its shared components.
type Options struct {
	EtcdVersion     string
	Auth            authz.Options
	MaxRequestBytes int
	// MaxMessageBytes is the size of the largest message that a client may send.
	MaxMessageBytes        int
	MaxTxnOps              int
	MaxWriteResponseBytes  int64
	MaxRangeResponseBytes  int64
	MinLeaseTTLSeconds     int64
	QuotaBytes             int64
	ClusterStartUnixMillis int64
	CallPeerTop            func(ctx context.Context, id uint64, request []byte) ([]byte, error)
	Now                    func() time.Time
	// EngineSize returns the space usage of all storage engines.
	EngineSize func() engine.SpaceUsage

	// RequestBudget and ResponseBudget bound the memory of RPCs.
	RequestBudget, ResponseBudget *budget.Budget
	// PasswordSemaphore limits the concurrent password hashes; see passwordLimiter.
	PasswordSemaphore chan struct{}
	Codec             *codec.Codec
	Health            *health.Server
	Protection        *protection.Manager
	// Replicas may be nil if no keyspace can be a replica.
	Replicas       *replication.Manager
	RequestMetrics *callmetrics.RequestMetrics
	Recorder       *recorder.Recorder
	Top            *top.Collector
	Logger         *slog.Logger
}

// Member is the state that the services of all keyspaces share.
type Member struct {
	Options
	// hashSemaphore limits the concurrent Hash and HashKV RPCs.
	hashSemaphore chan struct{}
	usageSlots    usageSlots
}

// NewMember returns a Member without keyspaces.
func NewMember(o Options) *Member {
	return &Member{Options: o, hashSemaphore: make(chan struct{}, maxConcurrentHashes), usageSlots: newUsageSlots()}
}
