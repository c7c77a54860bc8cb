package dispatch

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/policy"
)

func TestRedirectedReadLastsUntilItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clientAttempts, clientBackoff = 100, 25 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		for range clientAttempts {
			time.Sleep(redirectDelay(ctx, &call.Method{Row: *policy.ByMethod[pb.KV_Range_FullMethodName]}) + clientBackoff)
		}
		if took := time.Since(began); took < 58*time.Second {
			t.Errorf("the client gives up after %v", took)
		}
	})
}
