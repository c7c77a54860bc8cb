package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

func TestReplicaLoadDoesNotPurgeDeletedKeyspaces(t *testing.T) {
	t.Parallel()
	source := startWithKeyspaces(t, "new")
	for i := range 24 { // 19% of the replica's quota
		putIn(t, source, "new", fmt.Sprint(i), strings.Repeat("x", 32<<10))
	}
	for name, c := range map[string]struct {
		standby, softDeleted bool
		parts                int
		refused              bool
	}{
		"a replica would purge":            {false, true, 95, true},
		"a standby would purge":            {true, true, 95, true},
		"a standby stays below the purge":  {true, true, 87, false},
		"a standby almost fills the quota": {true, false, 100, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startWithLargeKeyspace(t, c.parts)
			if c.softDeleted {
				deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "other"})
			}
			start := &metastorepb.ReplicaStartRequest{
				Source: &metastorepb.ReplicaSource{Endpoints: []string{source.cfg.ListenClientURLs[0].String()}},
			}
			if !c.standby {
				createKeyspaces(t, n, "new")
				start.Keyspace, start.Source.Keyspace = "new", "new"
			}
			replicas := metastorepb.NewReplicasClient(clientFor(t, n, "127.0.0.1").ActiveConnection())
			if _, err := replicas.Start(t.Context(), start); err != nil {
				t.Fatal(err)
			}
			var got *metastorepb.Replica
			until(t, "the load has ended", func() bool {
				// The request fails until a standby has created the keyspace.
				r, _ := replicas.Status(t.Context(), &metastorepb.ReplicaStatusRequest{Keyspace: "new"})
				got = r.GetReplica()
				return got.GetError() != "" || got.GetPhase() == metastorepb.ReplicaPhase_REPLICA_FOLLOWING
			})
			refused := got.Phase == metastorepb.ReplicaPhase_REPLICA_STARTING && strings.Contains(got.Error, "soft-deleted")
			if refused != c.refused || !refused && got.Error != "" {
				t.Errorf("phase %v, error %q", got.Phase, got.Error)
			}
			if c.softDeleted && len(n.raftGroups.Catalog().SoftDeletedKeyspaces()) != 1 {
				t.Error("the deleted keyspace was purged")
			}
		})
	}
}

// Each file fits by itself, but enough of them would fill the volume.
func TestConcurrentImportsShareMemberQuota(t *testing.T) {
	t.Parallel()
	n := startWithLargeKeyspace(t, 64) // half of the quota
	file := make([]byte, 1200<<10)
	first, err := keyspacesOf(t, n).Import(t.Context())
	if err == nil {
		err = first.Send(&metastorepb.KeyspaceImportRequest{Name: "a", Blob: file})
	}
	if err != nil {
		t.Fatal(err)
	}
	until(t, "the member has spooled the first file", func() bool {
		files, err := filepath.Glob(filepath.Join(n.dataDir.TmpPath(), "import-*.db"))
		if err != nil || len(files) == 0 {
			return false
		}
		info, err := os.Stat(files[0])
		return err == nil && info.Size() == int64(len(file))
	})
	err = sendFile(t, n, &metastorepb.KeyspaceImportRequest{Name: "b"}, file)
	if s := status.Convert(err); s.Code() != codes.Unavailable || s.Message() != metastorepb.NoRoomNow {
		t.Errorf("the second import: %v", err)
	}
}
