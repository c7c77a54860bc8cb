package state

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/fastpb"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// writeTxn collects the key changes of one command, which form one revision.
type writeTxn struct {
	*applier
	// hasChanges is set once the command has put or deleted a key, in which case it creates a revision.
	hasChanges bool
}

func (a *applier) beginWriteTxn() *writeTxn {
	a.kvWriter.BeginCommand()
	a.reusedWriteTxn = writeTxn{applier: a}
	return &a.reusedWriteTxn
}

// finish finishes the command and queues its watch events, which Apply returns once the batch is written
// (invariant 5 in ARCHITECTURE.md).
func (c *writeTxn) finish() {
	rev, evs, prevs := c.kvWriter.EndCommand()
	c.currentRev = rev
	if u := c.responseReadTracker.deferredReads; u != nil {
		u.commandCreatedRevision = c.hasChanges
	}
	if c.hasChanges {
		c.events = append(c.events,
			RevisionEvents{Rev: rev, Events: evs, PrevValuesOmitted: !prevs, LargeDeletes: c.kvWriter.LargeDeletes()})
	}
}

// responseRev returns the revision for the command's response headers: the new revision once the command has
// changed something, and the current one before.
func (c *writeTxn) responseRev() int64 {
	if c.hasChanges {
		return c.kvWriter.Rev() + 1
	}
	return c.kvWriter.Rev()
}

func (c *writeTxn) newResponseHeader() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: c.responseRev()}
}

// newResponseHeader returns the response header for a command that changes no keys.
func (a *applier) newResponseHeader() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: a.currentRev}
}

func (a *applier) applyPut(body []byte) (proto.Message, error) {
	r := &a.reusedPutRequest
	if err := fastpb.DecodePut(body, r); err != nil {
		return nil, newMalformedCommandError(r, err)
	}
	if err := a.checkAlarms(true); err != nil {
		return nil, err
	}
	if err := a.authState.CheckPut(a.callerIdentity, r, a.leaseKeysToAuthorize); err != nil {
		return nil, err
	}
	c := a.beginWriteTxn()
	defer c.finish()
	if err := c.checkPut(r); err != nil {
		return nil, err
	}
	return c.put(r)
}

// checkAlarms rejects a command if an alarm forbids it. NOSPACE in the default keyspace means that a member
// is out of space, so it applies to all keyspaces.
func (a *applier) checkAlarms(addsData bool) error {
	if err := a.alarms.checkCommandAllowed(addsData); err != nil || a.keyspace.id == DefaultKeyspace {
		return err
	}
	if addsData && a.machine.applier.alarms.hasType(pb.AlarmType_NOSPACE) {
		return ErrNoSpace
	}
	return nil
}

// checkPut verifies that the put's lease exists, and that the key exists if the put reuses its value or
// lease.
func (c *writeTxn) checkPut(r *pb.PutRequest) error {
	if r.Lease != 0 {
		if _, ok := c.leases.Lookup(lease.ID(r.Lease)); !ok {
			return lease.ErrNotFound
		}
	}
	if !r.IgnoreValue && !r.IgnoreLease {
		return nil
	}
	prev, err := c.currentKeyValue(r.Key)
	if err == nil && prev == nil {
		return ErrKeyNotFound
	}
	return err
}

// currentKeyValue returns the current key-value pair of key, or nil.
func (c *writeTxn) currentKeyValue(key []byte) (*mvccpb.KeyValue, error) {
	res, err := c.kvWriter.Range(key, nil, mvcc.RangeOptions{})
	if err != nil {
		return nil, fmt.Errorf("read previous value: %w", err)
	}
	if len(res.KVs) == 0 {
		return nil, nil
	}
	return res.KVs[0], nil
}

// put executes a put that checkPut accepted.
func (c *writeTxn) put(r *pb.PutRequest) (*pb.PutResponse, error) {
	resp := c.newPutResponse()
	value := r.Value
	leaseID := r.Lease
	if r.IgnoreValue || r.IgnoreLease {
		prev, err := c.currentKeyValue(r.Key)
		if err != nil {
			return nil, err
		}
		if r.IgnoreValue {
			value = prev.GetValue()
		}
		if r.IgnoreLease {
			leaseID = prev.GetLease()
		}
	}
	if r.PrevKv {
		if err := c.readForResponse(&pb.RangeRequest{Key: r.Key}, resp); err != nil {
			return nil, fmt.Errorf("read previous value: %w", err)
		}
	}
	if r.Lease != 0 {
		c.updateLeasePermissionCache(lease.ID(r.Lease), r.Key)
	}
	before := c.kvWriter.Put(r.Key, value, leaseID)
	c.hasChanges = true
	if err := c.moveKeyBetweenLeases(r.Key, lease.ID(before), lease.ID(leaseID)); err != nil {
		return nil, err
	}
	resp.Header.Revision = c.responseRev()
	return resp, nil
}

// moveKeyBetweenLeases detaches a key from its old lease and attaches it to the new one.
func (c *writeTxn) moveKeyBetweenLeases(key []byte, from, to lease.ID) error {
	if from == to {
		return nil
	}
	if from != 0 {
		c.leases.DetachKey(from, key)
	}
	if to == 0 {
		return nil
	}
	if err := c.leases.AttachKey(to, key); err != nil {
		// The put is already in the engine batch and cannot be undone, so this failure must stop the member
		// instead of being returned to the client. Keep only the text of err, so that isCommandError does not
		// match it.
		return fmt.Errorf("attach key %q to lease %x: %s", key, int64(to), err)
	}
	return nil
}

func (a *applier) applyDeleteRange(body []byte) (proto.Message, error) {
	r := &pb.DeleteRangeRequest{}
	if err := decodeCommandBody(body, r); err != nil {
		return nil, err
	}
	if err := a.checkAlarms(false); err != nil {
		return nil, err
	}
	if err := a.authState.CheckDelete(a.callerIdentity, r); err != nil {
		return nil, err
	}
	c := a.beginWriteTxn()
	defer c.finish()
	return c.deleteRange(r)
}

func (c *writeTxn) deleteRange(r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	resp := &pb.DeleteRangeResponse{}
	if r.PrevKv {
		if err := c.readForResponse(&pb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd}, resp); err != nil {
			return nil, fmt.Errorf("read previous values: %w", err)
		}
	}
	resp.Deleted = c.deleteKeys(r.Key, r.RangeEnd)
	resp.Header = c.newResponseHeader()
	return resp, nil
}

// deleteKeys deletes a range and returns the number of deleted keys. The MVCC store detaches the keys from
// their leases, through the callback that openKeyspace registers.
func (c *writeTxn) deleteKeys(key, end []byte) int64 {
	n := c.kvWriter.DeleteRange(key, end)
	c.hasChanges = c.hasChanges || n > 0
	return n
}

func (a *applier) applyCompact(body []byte) (proto.Message, error) {
	r := &pb.CompactionRequest{}
	if err := decodeCommandBody(body, r); err != nil {
		return nil, err
	}
	if err := a.checkAlarms(false); err != nil {
		return nil, err
	}
	if err := a.kvWriter.Compact(r.Revision); err != nil {
		return nil, err
	}
	a.compactRev = r.Revision
	return &pb.CompactionResponse{Header: a.newResponseHeader()}, nil
}

// putResponseWithHeader lets a put response and its header share one allocation.
type putResponseWithHeader struct {
	resp   pb.PutResponse
	header pb.ResponseHeader
}

// putResponsesPerAlloc is the number of put responses in one allocation. Retaining one response retains all
// of them.
const putResponsesPerAlloc = 32

func (a *applier) newPutResponse() *pb.PutResponse {
	if len(a.preallocatedPutResponses) == 0 {
		a.preallocatedPutResponses = make([]putResponseWithHeader, putResponsesPerAlloc)
	}
	slot := &a.preallocatedPutResponses[0]
	a.preallocatedPutResponses = a.preallocatedPutResponses[1:]
	slot.resp.Header = &slot.header
	return &slot.resp
}

// minPrefetchKeys is the smallest number of keys for which prefetching their index entries into the CPU cache
// saves time.
const minPrefetchKeys = 4

// prefetchIndexEntries loads the key index entries that the next commands will probably write into the CPU
// cache; see mvcc.Writer.Prefetch.
func (a *applier) prefetchIndexEntries(next []Command) {
	var keys [mvcc.MaxPrefetchKeys][]byte
	n := 0
	for _, c := range next[:min(len(next), len(keys))] {
		if c.Keyspace != a.keyspace.id {
			continue
		}
		if key := guessWrittenKey(c); key != nil {
			keys[n] = key
			n++
		}
	}
	if n >= minPrefetchKeys {
		a.kvWriter.Prefetch(keys[:n])
	}
}

// guessWrittenKey returns the key that a command will probably write, or nil if there is no cheap guess. For a
// transaction, that is the key of the first compare.
func guessWrittenKey(c Command) []byte {
	switch c.Kind {
	case KindPut:
		return fastpb.PeekPutKey(c.Body)
	case KindTxn:
		return fastpb.PeekFirstCompareKey(c.Body)
	}
	return nil
}
