package recorder

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/policy"
	"metastore.io/metastore/server/rpc/top"
)

// noUsers is a keyspace without authentication.
type noUsers struct{}

func (noUsers) IsEnabled() bool                                   { return false }
func (noUsers) LookUpUser(context.Context, *call.Metadata) string { return "" }

func TestFailedLoginsDoNotFloodTheLog(t *testing.T) {
	var log bytes.Buffer
	warnings := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	rec := New(Options{Logger: warnings, Top: new(top.Collector)})
	synctest.Test(t, func(t *testing.T) {
		login := policy.ByMethod[pb.Auth_Authenticate_FullMethodName]
		h := &call.Metadata{Method: &call.Method{Row: *login}}
		fail := func() {
			rec.Record(Request{
				Ctx: t.Context(), Users: noUsers{}, Metadata: h, Request: &pb.AuthenticateRequest{Name: "mallory"},
				Err: rpctypes.ErrGRPCAuthFailed, Took: time.Minute,
			})
		}
		for range failedLoginBurst + 100 {
			fail()
		}
		time.Sleep(failedLoginInterval)
		fail()
		text := log.String()
		if strings.Count(text, "\n") != failedLoginBurst+1 || !strings.HasSuffix(text, "suppressed=100\n") ||
			!strings.Contains(text, `msg="invalid authentication was requested" user=mallory`) {
			t.Errorf("the log is %s", text)
		}
	})
}
