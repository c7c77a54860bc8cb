package rpc

import (
	"context"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// isFull tells whether this member knows of a NOSPACE alarm, and the request is refused because of it.
func (s *Server) isFull(r proto.Message) bool {
	return s.b.Keyspace().IsFull() && state.AddsData(r)
}

// refuseFull refuses a request under the NOSPACE alarm before it is proposed. Applying it
// would fail with the same error, but would fill the log. This member catches up first,
// because the alarm may have been cleared through another one.
func (s *Server) refuseFull(ctx context.Context, r proto.Message) error {
	if !s.isFull(r) {
		return nil
	}
	if err := mustStop(ctx); err != nil {
		return err
	}
	if err := s.b.ReadBarrier(ctx); err != nil {
		return wireError(err)
	}
	if !s.isFull(r) {
		return nil
	}
	return wireError(s.b.Keyspace().CheckAlarms(r))
}
