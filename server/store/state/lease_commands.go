package state

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/lease"
)

func (a *applier) applyLeaseGrant(body []byte) (proto.Message, error) {
	r := &pb.LeaseGrantRequest{}
	if err := decodeCommandBody(body, r); err != nil {
		return nil, err
	}
	if err := a.checkAlarms(true); err != nil {
		return nil, err
	}
	id := lease.ID(r.ID)
	if err := a.leases.Grant(a.engineBatch, id, r.TTL); err != nil {
		return nil, err
	}
	granted, _ := a.leases.Lookup(id)
	return &pb.LeaseGrantResponse{Header: a.newResponseHeader(), ID: r.ID, TTL: granted.TTLSeconds}, nil
}

func (a *applier) applyLeaseRevoke(body []byte) (proto.Message, error) {
	r := &pb.LeaseRevokeRequest{}
	if err := decodeCommandBody(body, r); err != nil {
		return nil, err
	}
	if err := a.checkAlarms(false); err != nil {
		return nil, err
	}
	if err := a.authState.CheckLeaseWrite(a.callerIdentity, r.ID, a.leaseKeysToAuthorize); err != nil {
		return nil, err
	}
	if err := a.revokeLease(lease.ID(r.ID)); err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: a.newResponseHeader()}, nil
}

// callerAtAuthRevision pairs the user who issued a command with the auth revision at which the command is
// applied.
type callerAtAuthRevision struct {
	auth.Identity
	authRevision uint64
}

func (a *applier) currentCaller() callerAtAuthRevision {
	return callerAtAuthRevision{a.callerIdentity, a.authState.Revision()}
}

const (
	// maxUncachedLeaseKeys is the largest number of keys that a lease can have for its permission check to be
	// done key by key on every request. For larger leases, the result of the check is cached.
	maxUncachedLeaseKeys = 64
	// maxCachedChecksPerLease limits the number of users for whom the result of a lease's permission check is
	// cached.
	maxCachedChecksPerLease = 16
)

// leasePermissionCheck is the cached result of checking whether a caller may write all keys of a lease.
type leasePermissionCheck struct {
	callerAtAuthRevision
	// unwritableKey is a key of the lease that the caller may not write, or empty if there is none.
	unwritableKey string
}

// leaseKeysToAuthorize returns the keys of a lease for which the caller's write permission must be checked.
// Checking every key of a large lease on every request would stall the apply goroutine. For such a lease, the
// result is therefore cached, and is either one key that the caller may not write or no key at all.
func (a *applier) leaseKeysToAuthorize(id int64) [][]byte {
	l := lease.ID(id)
	if a.leases.KeyCount(l) <= maxUncachedLeaseKeys {
		return a.keyspace.LeaseKeys(l)
	}
	c := leasePermissionCheck{callerAtAuthRevision: a.currentCaller()}
	callers := a.keyspace.permissionChecksByLease[l]
	for _, o := range callers {
		switch {
		case o.callerAtAuthRevision != c.callerAtAuthRevision:
		case o.unwritableKey == "":
			return nil
		case a.keyspace.isKeyAttachedToLease([]byte(o.unwritableKey), l):
			return [][]byte{[]byte(o.unwritableKey)}
		}
	}
	var denied [][]byte
	if key, found := a.findUnwritableLeaseKey(l); found {
		c.unwritableKey = string(key)
		denied = [][]byte{key}
	}
	callers = slices.DeleteFunc(callers, func(o leasePermissionCheck) bool {
		return o.callerAtAuthRevision == c.callerAtAuthRevision || o.authRevision != c.authRevision
	})
	if len(callers) == maxCachedChecksPerLease {
		callers = slices.Delete(callers, 0, 1)
	}
	if a.keyspace.permissionChecksByLease == nil {
		a.keyspace.permissionChecksByLease = map[lease.ID][]leasePermissionCheck{}
	}
	a.keyspace.permissionChecksByLease[l] = append(callers, c)
	return denied
}

// findUnwritableLeaseKey returns a key of the lease that the caller may not write. It scans either the lease's keys or
// the ranges that the caller may not write, whichever is faster.
func (a *applier) findUnwritableLeaseKey(id lease.ID) (key []byte, found bool) {
	denied := a.authState.UnwritableRanges(a.callerIdentity)
	deniedCount := int64(0)
	for from, to := range denied {
		deniedCount += a.kvWriter.CountLiveKeys(from, to)
	}
	if deniedCount == 0 {
		return nil, false
	}
	if !a.kvWriter.IsIndexScanFasterThanLookups(deniedCount, a.leases.KeyCount(id)) {
		return a.leases.FindAttachedKey(id, func(key []byte) bool {
			return a.authState.CheckWrite(a.callerIdentity, key, nil) != nil && a.keyspace.isKeyAttachedToLease(key, id)
		})
	}
	return a.kvWriter.FindKeyWithLease(denied, int64(id))
}

// updateLeasePermissionCache updates the cached permission checks of a lease for a newly attached key.
func (a *applier) updateLeasePermissionCache(id lease.ID, key []byte) {
	callers := a.keyspace.permissionChecksByLease[id]
	for i := range callers {
		if c := &callers[i]; c.unwritableKey == "" && a.authState.CheckWrite(c.Identity, key, nil) != nil {
			c.unwritableKey = string(key)
		}
	}
}

// applyLeaseExpire revokes a list of expired leases, each in its own revision. It skips leases that no longer
// exist because they were revoked or proposed twice. It revokes nothing if the command was committed in
// another term than the one in which the leases were seen to expire, because the new leader may have renewed
// them.
func (a *applier) applyLeaseExpire(body []byte) (proto.Message, error) {
	term, ids, err := decodeLeaseExpire(body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformedCommand, err)
	}
	if err := a.checkAlarms(false); err != nil {
		return nil, err
	}
	if term != a.entryTerm {
		ids = nil
	}
	for _, id := range ids {
		if err := a.revokeLease(id); err != nil && !errors.Is(err, lease.ErrNotFound) {
			return nil, err
		}
	}
	return &pb.LeaseRevokeResponse{Header: a.newResponseHeader()}, nil
}

// revokeLease removes a lease and deletes its keys in one revision. The keys are deleted in sorted order, so that
// every member writes the same rows.
func (a *applier) revokeLease(id lease.ID) error {
	delete(a.keyspace.permissionChecksByLease, id)
	revoked, err := a.leases.Revoke(a.engineBatch, id)
	if err != nil {
		return err
	}
	c := a.beginWriteTxn()
	c.hasChanges = c.kvWriter.DeleteLeaseKeys(int64(id), revoked, a.keyspace.FeatureLevel() >= FeatureLevelLargeLeaseRevokes) > 0
	c.finish()
	return nil
}
