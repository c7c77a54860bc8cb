package state

import (
	"bytes"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/fastpb"
	"metastore.io/metastore/server/store/txn"
)

// A transaction runs in three passes, as in etcd. First, all compares, including nested ones, are evaluated
// against the state before the transaction. Second, the operations of the chosen branches are validated
// against that state, so that a failing transaction changes nothing. Third, the operations are executed in
// order, and each sees the effects of the earlier ones.

func (a *applier) applyTxn(body []byte) (proto.Message, error) {
	r, err := fastpb.DecodeTxn(body)
	if err != nil {
		return nil, newMalformedCommandError(r, err)
	}
	if err := a.checkAlarms(txn.HasPut(r)); err != nil {
		return nil, err
	}
	if err := a.authState.CheckTxn(a.callerIdentity, r, a.leaseKeysToAuthorize); err != nil {
		return nil, err
	}
	c := a.beginWriteTxn()
	defer c.finish()
	b, err := txn.ChooseBranch(c.kvWriter, r)
	if err != nil {
		return nil, err
	}
	var deletes []*pb.DeleteRangeRequest
	if err := c.checkBranch(b, &deletes); err != nil {
		return nil, err
	}
	resp, err := c.executeBranch(b)
	if err != nil {
		return nil, err
	}
	resp.Header.Revision = c.responseRev()
	return resp, nil
}

// checkBranch validates the operations of a transaction's branch against the state before the transaction. It
// appends each delete operation to *deletes, so that later puts can be checked against them.
func (c *writeTxn) checkBranch(b *txn.Branch, deletes *[]*pb.DeleteRangeRequest) error {
	nested := b.NestedBranches
	for _, op := range b.Ops {
		var err error
		switch o := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			err = txn.CheckRevision(o.RequestRange.Revision, c.kvWriter.Rev(), c.compactRev)
		case *pb.RequestOp_RequestPut:
			err = c.checkTxnPut(o.RequestPut, *deletes)
		case *pb.RequestOp_RequestDeleteRange:
			*deletes = append(*deletes, o.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			err = c.checkBranch(nested[0], deletes)
			nested = nested[1:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkTxnPut is like checkPut, but also rejects reusing the value or lease of a key that the transaction has
// already deleted. The RPC layer rejects such requests as duplicate keys; this check guarantees that none is
// ever partially executed.
func (c *writeTxn) checkTxnPut(r *pb.PutRequest, deletes []*pb.DeleteRangeRequest) error {
	if r.IgnoreValue || r.IgnoreLease {
		for _, d := range deletes {
			if rangeContains(d.Key, d.RangeEnd, r.Key) {
				return ErrKeyNotFound
			}
		}
	}
	return c.checkPut(r)
}

// rangeContains reports whether key is in the range, using etcd's conventions for the range end.
func rangeContains(from, end, key []byte) bool {
	switch {
	case len(end) == 0:
		return bytes.Equal(from, key)
	case len(end) == 1 && end[0] == 0:
		return bytes.Compare(key, from) >= 0
	}
	return bytes.Compare(key, from) >= 0 && bytes.Compare(key, end) < 0
}

// executeBranch executes the operations of a branch that checkBranch accepted.
func (c *writeTxn) executeBranch(b *txn.Branch) (*pb.TxnResponse, error) {
	resp := txn.NewResponse(b)
	nested := b.NestedBranches
	for i, op := range b.Ops {
		if op.GetRequestTxn() != nil {
			inner, err := c.executeBranch(nested[0])
			if err != nil {
				return nil, err
			}
			nested = nested[1:]
			resp.Responses[i] = newTxnResponseOp(inner)
			continue
		}
		r, err := c.executeOp(op)
		if err != nil {
			return nil, err
		}
		resp.Responses[i] = r
	}
	return resp, nil
}

// executeOp executes one operation of a transaction. Earlier operations cannot be rolled back, so any error
// must stop the member, and must not be one that isCommandError would return to the client.
func (c *writeTxn) executeOp(op *pb.RequestOp) (*pb.ResponseOp, error) {
	switch o := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		r := &pb.RangeResponse{Header: c.newResponseHeader()}
		if err := c.readForResponse(o.RequestRange, r); err != nil {
			return nil, fmt.Errorf("execute a range request in a transaction: %s", err)
		}
		return txn.NewRangeResponseOp(r), nil
	case *pb.RequestOp_RequestPut:
		r, err := c.put(o.RequestPut)
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: r}}, err
	case *pb.RequestOp_RequestDeleteRange:
		r, err := c.deleteRange(o.RequestDeleteRange)
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: r}}, err
	}
	return &pb.ResponseOp{}, nil // an operation without a request does nothing
}

func newTxnResponseOp(r *pb.TxnResponse) *pb.ResponseOp {
	return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: r}}
}
