package backup

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// noSpaceClient rejects the first uploads for lack of space, and then accepts one.
type noSpaceClient struct {
	metastorepb.KeyspacesClient
	refusals int
	refusal  error
	uploads  []string
}

type noSpaceUpload struct {
	grpc.ClientStreamingClient[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse]
	to *noSpaceClient
}

func (c *noSpaceClient) Import(
	context.Context, ...grpc.CallOption,
) (grpc.ClientStreamingClient[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse], error) {
	c.uploads = append(c.uploads, "")
	return &noSpaceUpload{to: c}, nil
}

func (u *noSpaceUpload) Send(r *metastorepb.KeyspaceImportRequest) error {
	u.to.uploads[len(u.to.uploads)-1] += string(r.Blob)
	return nil
}

func (u *noSpaceUpload) CloseAndRecv() (*metastorepb.KeyspaceImportResponse, error) {
	if len(u.to.uploads) <= u.to.refusals {
		return nil, u.to.refusal
	}
	return &metastorepb.KeyspaceImportResponse{}, nil
}

// Load waits while other imports occupy the space it needs. It does not retry an upload that is rejected for
// another reason.
func TestLoadWaitsForFreeSpace(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		refusal error
		uploads int
		code    codes.Code
	}{
		{status.Error(codes.Unavailable, metastorepb.NoRoomNow), 4, codes.OK},
		{status.Error(codes.Unavailable, "the connection is lost"), 1, codes.Unavailable},
		{status.Error(codes.ResourceExhausted, "no room"), 1, codes.ResourceExhausted},
	} {
		synctest.Test(t, func(t *testing.T) {
			to := &noSpaceClient{refusals: 3, refusal: c.refusal}
			l := &keyspaceLoader{backupVerifier: backupVerifier{logger: slog.New(slog.DiscardHandler)}}
			_, err := l.uploadSnapshotWithRetry(t.Context(), to, strings.NewReader("all of it"), true)
			if status.Code(err) != c.code || len(to.uploads) != c.uploads || to.uploads[c.uploads-1] != "all of it" {
				t.Errorf("refused with %v: %v after the uploads %q", c.refusal, err, to.uploads)
			}
		})
	}
}
