package member

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// upgradeStatus is an Upgrades service with a fixed status.
type upgradeStatus struct {
	metastorepb.UnimplementedUpgradesServer
	status *metastorepb.UpgradeStatusResponse
}

func (s upgradeStatus) Status(context.Context, *metastorepb.UpgradeStatusRequest) (*metastorepb.UpgradeStatusResponse, error) {
	return s.status, nil
}

func TestFeatureLevels(t *testing.T) {
	for name, c := range map[string]struct {
		status *metastorepb.UpgradeStatusResponse
		want   FeatureLevels // the zero value means that an error is expected
	}{
		"first release": {nil, FeatureLevels{ClusterLevel: 1, MaxSupportedLevel: 1}},
		"unfinished upgrade": {
			&metastorepb.UpgradeStatusResponse{Level: 1, NewestLevel: 9}, FeatureLevels{ClusterLevel: 1, MaxSupportedLevel: 9},
		},
		"silent member": {
			&metastorepb.UpgradeStatusResponse{Level: 9, NewestLevel: 9, Members: []*metastorepb.MemberLevel{{Error: "timeout"}}},
			FeatureLevels{},
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server := grpc.NewServer()
			if c.status != nil {
				metastorepb.RegisterUpgradesServer(server, upgradeStatus{status: c.status})
			}
			go func() { _ = server.Serve(l) }() // Serve returns when the test stops the server
			defer server.Stop()
			got, err := NewEtcdClient(Options{}).FeatureLevels(t.Context(), []string{"http://" + l.Addr().String()})
			if got != c.want || (err != nil) != (c.want == FeatureLevels{}) {
				t.Errorf("got %+v, %v; want %+v", got, err, c.want)
			}
		})
	}
}
