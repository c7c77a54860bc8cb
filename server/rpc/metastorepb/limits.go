package metastorepb

import (
	"math"

	"google.golang.org/grpc"
)

// MaxClientCABytes limits KeyspaceSettings.ClientCa, which every member keeps in memory. A keyspace
// that stored a larger bundle before the limit existed is exempt until its bundle fits.
const MaxClientCABytes = 64 << 10

// WithLargeResponses lifts gRPC's default receive limit of 4 MiB, which lists of keyspaces can exceed.
// etcd's client does the same for its own requests, but not for those made directly on its connection.
func WithLargeResponses() grpc.DialOption {
	return grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))
}
