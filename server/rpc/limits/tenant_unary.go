package limits

import (
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/txn"
)

// AdmitUnary checks the caller's certificate, and waits for the tenant's rate limiter.
func (t *Tenant) AdmitUnary(c *call.Unary) error {
	if c.AccessPolicy == nil {
		if err := t.reserveTokens(c); err != nil {
			return err
		}
	}
	if c.ThrottledUntil.IsZero() {
		return nil
	}
	if err := call.SuspendIfInline(c); err != nil {
		return err
	}
	err := call.Sleep(c, max(time.Until(c.ThrottledUntil), 0))
	if err != nil {
		c.AccessPolicy.RefundRequestTokens(c.RateLimitTokens)
	}
	return err
}

// reserveTokens checks the client certificate of an RPC and reserves its rate limit tokens.
func (t *Tenant) reserveTokens(c *call.Unary) error {
	r := t.Policy()
	if r != c.Metadata.PolicyAtLastCertCheck.Load() || c.Metadata.HasKeyspaceHeader {
		if err := t.CheckClientCert(c, false); err != nil {
			return err
		}
		c.Metadata.PolicyAtLastCertCheck.Store(r)
	}
	if c.Metadata.HasKeyspaceHeader {
		c.AccessPolicy = r
		return nil
	}
	m := c.Metadata.Method
	req := c.Request.(proto.Message)
	costBytes := t.rateLimitCostBytes(req)
	if m.CopiesAuthStore {
		costBytes += t.backend.Keyspace().Auth().SizeBytes()
	}
	var tokens int
	var wait time.Duration
	var err error
	if m.ReplicaControl.Matches(req) && costBytes < access.BytesPerRateLimitToken && call.HasAdminUserAgent(c) {
		wait, err = r.ReserveReplicaControlToken()
	} else {
		tokens, wait, err = r.ReserveRequestTokens(costBytes)
	}
	if err != nil {
		t.RejectedRequestCount.Add(1)
		return err
	}
	if m.ManyKeys.Matches(req) {
		wait = max(wait, r.RangeThrottleDelay())
	}
	c.AccessPolicy = r
	c.RateLimitTokens = tokens
	if wait > 0 {
		c.ThrottledUntil = time.Now().Add(wait)
	}
	return nil
}

// rateLimitCostBytes returns the number of bytes that the keyspace's rate limiter charges for a request (see
// access.Policy.ReserveRequestTokens).
func (t *Tenant) rateLimitCostBytes(r proto.Message) int {
	n := proto.Size(r)
	if write, ok := r.(*pb.TxnRequest); ok && !txn.IsReadOnly(write) && requests.CheckTxn(write, t.member.MaxTxnOps) == nil {
		n += rateLimitBytesPerScannedKey * int(t.backend.Keyspace().EstimateScannedKeys(write))
	}
	return n
}

// FinishUnary charges for the response. It withholds the response to a read if the tenant no longer trusts the caller.
func (t *Tenant) FinishUnary(c *call.Unary, resp any, err error) (any, error) {
	if err != nil && t.backend.Keyspace().IsDeleted() {
		err = rpcerr.ToGRPC(state.ErrKeyspaceNotFound)
	}
	current := t.Policy()
	if !c.Metadata.HasKeyspaceHeader {
		current.ChargeResponseBytes(c.ResponseBytes(resp))
	}
	if err == nil && current != c.AccessPolicy && c.Metadata.Method.ReadOnly.Matches(c.Request) {
		if err := t.CheckClientCert(c.Context, false); err != nil {
			return nil, err
		}
	}
	return resp, err
}
