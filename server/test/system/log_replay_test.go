package system

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/test/system/member"
)

// A restarted member may have much of its Raft log left to apply. Until it has, it must not report from its
// stale state which members have ever started. Otherwise, a member that has lost its data would be admitted
// as a new one.
func TestNoStaleMemberListAfterRestart(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 2, "--snapshot-count=1000000000")
	member.StartAll(members)
	c := member.Connect(t, members...)
	var writing sync.WaitGroup
	for i := range 16 {
		writing.Go(func() {
			for n := range 150 {
				var puts []clientv3.Op
				for k := range 100 {
					puts = append(puts, clientv3.OpPut(fmt.Sprintf("%d/%d/%d", i, n, k), strings.Repeat("x", 50)))
				}
				if _, err := c.Txn(member.ContextWithTimeout(t, member.RequestTimeout)).Then(puts...).Commit(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	writing.Wait()
	for _, m := range members {
		m.Kill()
	}
	members[0].Start()
	member.Eventually(t, member.StartTimeout, func() error {
		client := http.Client{Timeout: 3 * time.Second}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+members[0].PeerAddr+peer.PathMembers, nil)
		if err != nil {
			return err
		}
		req.Header.Set("X-Metastore-Level", fmt.Sprint(uint32(state.MaxSupportedFeatureLevel))) // as a member does
		r, err := client.Do(req)
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			return fmt.Errorf("it answers %s", r.Status)
		}
		var info peer.ClusterInfo
		if err := json.NewDecoder(r.Body).Decode(&info); err != nil {
			return err
		}
		for _, m := range info.Members {
			if !m.HasStarted {
				t.Fatalf("it says that member %s has never started", m.ID)
			}
		}
		return nil
	})
}
