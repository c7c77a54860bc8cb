package node

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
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

// A restore keeps a keyspace's quota protection unless it is limited to a lower level, where the setting is refused.
func TestQuotaProtectionSettingRequiresItsLevel(t *testing.T) {
	t.Parallel()
	for limit, want := range map[state.FeatureLevel]int64{state.FeatureLevelReplicas: 0, state.FeatureLevelExtendedSettings: 1} {
		c, file := defaultConfig(t), emptySnapshot(t)
		info := state.KeyspaceInfo{ID: 1 << 17, Name: "a", Settings: state.KeyspaceSettings{QuotaProtection: 1}}
		if err := storage.Restore(t.Context(), c, storage.RestoreOptions{
			SnapshotPath: file, MaxFeatureLevel: limit, AdditionalKeyspaces: []storage.RestoredKeyspace{{SnapshotPath: file, Info: info}},
		}); err != nil {
			t.Fatal(err)
		}
		n := startReady(t, c)[0]
		wantLevel(t, limit, n)
		s := keyspacesOf(t, n)
		r, err := s.Get(t.Context(), &metastorepb.KeyspaceGetRequest{Name: "a"})
		if got := r.GetKeyspace().GetSettings().GetQuotaProtection(); err != nil || got != want {
			t.Errorf("level %d: the setting is %d, want %d: %v", limit, got, want, err)
		}
		off := &metastorepb.KeyspaceSettings{QuotaProtection: ptr(-1)}
		_, setErr := s.Set(t.Context(), &metastorepb.KeyspaceSetRequest{Name: "a", Settings: off})
		_, createErr := s.Create(t.Context(), &metastorepb.KeyspaceCreateRequest{Name: "b", Settings: off})
		for _, err := range []error{setErr, createErr} {
			if got := status.Convert(err); strings.HasSuffix(got.Message(), "upgrade finish") != (want == 0) || want != 0 && err != nil {
				t.Errorf("level %d: got %v", limit, err)
			}
		}
	}
}

func TestReplicaStartAdvisesOnlyOldClustersToUpgrade(t *testing.T) {
	t.Parallel()
	startReplica := func(replica, source *Node) string {
		conn, err := grpc.NewClient("passthrough:///"+replica.cfg.AdvertiseClientURLs[0].Host,
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, err = metastorepb.NewReplicasClient(conn).Start(t.Context(), &metastorepb.ReplicaStartRequest{
			Source: &metastorepb.ReplicaSource{Endpoints: []string{source.cfg.AdvertiseClientURLs[0].String()}},
		})
		return status.Convert(err).Message()
	}
	oldConfig := defaultConfig(t)
	o := storage.RestoreOptions{SnapshotPath: emptySnapshot(t), MaxFeatureLevel: state.FeatureLevelKeyspaces}
	if err := storage.Restore(t.Context(), oldConfig, o); err != nil {
		t.Fatal(err)
	}
	old := startReady(t, oldConfig)[0]
	current := startReady(t, defaultConfig(t))[0]
	configs := founders(t)
	forming := startReady(t, configs[:2]...)[0]
	for _, c := range []struct {
		replica, source *Node
		want            string
	}{
		{old, current, "this cluster, then run: metastore upgrade finish"},
		{current, old, "the source, then finish the upgrade there"},
		{forming, current, "once all of its members are running"},
		{current, forming, "once all of its members are running"},
	} {
		if got := startReplica(c.replica, c.source); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
	startReady(t, configs[2])
	if got := startReplica(forming, current); got != "" {
		t.Errorf("with all members running: %s", got)
	}
}
