package admin

import (
	"context"
	"errors"
	"slices"

	"metastore.io/metastore/server/rpc/intake"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/copyspace"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type importStream = grpc.ClientStreamingServer[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse]

var errTemporarilyNoSpace = status.Error(codes.Unavailable, metastorepb.NoRoomNow)

// receiveUpload passes an upload, whose first message has already been read, to the member's intake.
func (s *KeyspacesServer) receiveUpload(
	ctx context.Context, stream importStream, first *metastorepb.KeyspaceImportRequest,
) (*intake.Snapshot, error) {
	r := intake.Request{Operation: copyspace.Import, HashCheck: etcdsnap.HashRequired}
	if first.SkipHashCheck {
		r.HashCheck = etcdsnap.HashSkipped
	}
	if s.tenantRestore != nil {
		r.Operation = copyspace.TenantRestore
		r.RequireMinRate = true
		r.CheckSize = s.tenantRestore.checkUploadSize
		r.MaxRowBytes = s.opts.MaxMessageBytes
	} else if first.Restore {
		r.Operation = copyspace.Restore
	}
	r.Next = func() (c intake.Chunk, err error) {
		message := first
		if first = nil; message == nil {
			message, err = stream.Recv()
		}
		return intake.Chunk{Data: message.GetBlob()}, err
	}
	snapshot, err := s.opts.Intake.Receive(ctx, r)
	if err != nil {
		return nil, s.uploadErrorToGRPC(err)
	}
	return snapshot, nil
}

func (s *KeyspacesServer) uploadErrorToGRPC(err error) error {
	switch {
	case errors.As(err, new(intake.InvalidError)):
		return status.Errorf(codes.InvalidArgument, "cannot import the snapshot: %v", err)
	case errors.Is(err, intake.ErrBusy):
		return errTemporarilyNoSpace
	case !errors.Is(err, intake.ErrOverQuota):
		return rpcerr.ToGRPC(err)
	case s.tenantRestore == nil:
		return status.Errorf(codes.ResourceExhausted, "%v%s", err, s.softDeletedPurgeHint())
	case slices.ContainsFunc(s.opts.Catalog.Keyspaces(), func(k *state.Keyspace) bool { return k.Stage().IsFilling() }):
		// A restore through another member will soon free the space of the data that it replaces.
		return errTemporarilyNoSpace
	}
	// A tenant must not learn how much the others store.
	return status.Error(codes.ResourceExhausted, "the members do not have enough free quota for the snapshot")
}
