package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/store/mvcc"
)

// httpMemberAdapter implements httpapi.Member.
type httpMemberAdapter struct {
	service.Backend
	services *service.Keyspace
	view     clusterView
}

// ProbeRead implements httpapi.Member.
func (m httpMemberAdapter) ProbeRead(ctx context.Context, serializable bool) error {
	if !serializable {
		if err := m.checkServingState(); err != nil {
			return err
		}
	}
	k, err := m.services.KeyspaceForRead(ctx, serializable)
	if err != nil {
		return err
	}
	if !serializable {
		if err := raftgroup.AwaitWAL(ctx, m); err != nil {
			return err
		}
	}
	_, err = k.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true, Limit: 1})
	if err != nil && !errors.Is(err, mvcc.ErrRetired) { // a member stays healthy while a replica loads a snapshot
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// checkServingState leaves a member that is cut off to the probe's read, which outlasts an election.
func (m httpMemberAdapter) checkServingState() error {
	state := m.view.ServingState(m.Status().ServingState)
	if state.IsFault() && state != raftgroup.CutOff {
		return fmt.Errorf("the member %s", state)
	}
	return nil
}

// isKeyspaceHost reports whether a host name is inside one of Options.KeyspaceDomains, and thus addresses a
// tenant keyspace.
func (s *Server) isKeyspaceHost(host string) bool {
	_, inDomain := s.dispatcher.ParseKeyspaceHost(host)
	return inDomain
}

// NewGateway creates the JSON gateway for the services that Register has registered with g. Close the gateway
// before stopping g.
func (s *Server) NewGateway(g interface{ Serve(net.Listener) error }) (*httpapi.Gateway, error) {
	target := httpapi.GatewayTarget{
		HasCommonNameIdentity: s.defaultKeyspace.authorizer.HasCommonNameIdentity,
		OnRefusal:             s.recordGatewayRefusal,
	}
	return httpapi.NewGateway(g, target, s.services.ResponseBudget, s.opts.Logger)
}

// RouteByHost returns a handler that serves requests whose host name routes to a keyspace, and passes all
// others to next. gateway may be nil.
func (s *Server) RouteByHost(next http.Handler, gateway *httpapi.Gateway) http.Handler {
	if len(s.opts.KeyspaceDomains) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, isTenant := s.dispatcher.ParseKeyspaceHost(r.Host)
		isAPI := strings.HasPrefix(r.URL.Path, "/v3/") || strings.HasPrefix(r.URL.Path, "/v3beta/")
		refuse := func(err error) {
			if isAPI {
				s.recordGatewayRefusal(r, err)
			}
			httpapi.WriteGRPCError(w, err)
		}
		if r.TLS != nil {
			if err := s.dispatcher.CheckTLSServerName(name, isTenant, r.TLS.ServerName); err != nil {
				refuse(err)
				return
			}
		}
		if !isTenant {
			next.ServeHTTP(w, r)
			return
		}
		t, err := s.resolveTenant(r.Context(), name)
		if err == nil {
			err = t.limits.Policy().CheckClientCertificate(r.TLS)
		}
		switch {
		case err != nil:
			refuse(err)
		case isAPI && gateway != nil:
			gateway.ServeKeyspace(w, r, s.gatewayTarget(t, r.Host))
		default:
			t.httpHandler().ServeHTTP(w, r)
		}
	})
}

// gatewayTarget returns what the JSON gateway needs to serve a tenant. host is the host name that routes to it.
func (s *Server) gatewayTarget(t *tenant, host string) httpapi.GatewayTarget {
	return httpapi.GatewayTarget{
		Host:                  host,
		KeyspaceID:            t.limits.BudgetID(),
		HasCommonNameIdentity: t.authorizer.HasCommonNameIdentity,
		OnRefusal:             s.recordGatewayRefusal,
		CheckClientCert: func(client *tls.ConnectionState) error {
			// The keyspace may have been deleted and recreated under the same name.
			return cmp.Or(s.keyspaceForServerName(host), t).limits.Policy().CheckClientCertificate(client)
		},
	}
}

// recordGatewayRefusal records a request to the JSON gateway that is refused before it becomes an RPC.
func (s *Server) recordGatewayRefusal(r *http.Request, err error) {
	h := new(call.Metadata)
	h.KeyspaceName, h.IsTenantKeyspace = s.dispatcher.ParseKeyspaceHost(r.Host)
	s.services.Recorder.RecordGatewayRefusal(r, h, s.defaultKeyspace.authorizer, err)
}
