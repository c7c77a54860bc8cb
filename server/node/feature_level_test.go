package node

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

func TestRequestAboveFeatureLevelAdvisesToFinishUpgrade(t *testing.T) {
	t.Parallel()
	c := defaultConfig(t)
	o := storage.RestoreOptions{SnapshotPath: emptySnapshot(t), MaxFeatureLevel: state.FeatureLevelKeyspaces}
	if err := storage.Restore(t.Context(), c, o); err != nil {
		t.Fatal(err)
	}
	n := startReady(t, c)[0]
	createKeyspaces(t, n, "a")
	restore, file := &metastorepb.KeyspaceImportRequest{Name: "a", Restore: true}, exported(t, n, "a")
	got := status.Convert(sendFile(t, n, restore, file))
	if got.Code() != codes.FailedPrecondition || !strings.HasPrefix(got.Message(), "restoring a keyspace in place") ||
		!strings.HasSuffix(got.Message(), "metastore upgrade finish") {
		t.Errorf("restore: got %v", got)
	}
	_, err := keyspacesOf(t, n).Move(t.Context(), &metastorepb.KeyspaceMoveRequest{Name: "a", Group: 2})
	if status.Code(err) != codes.InvalidArgument {
		t.Errorf("move to a group that does not exist: got %v", err)
	}

	if _, err := n.firstGroupDriver.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := sendFile(t, n, restore, file); err != nil {
		t.Errorf("restore after the upgrade: %v", err)
	}
}
