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

func (a *applier) leaseGrant(body []byte) (proto.Message, error) {
	r := &pb.LeaseGrantRequest{}
	if err := decode(body, r); err != nil {
		return nil, err
	}
	if err := a.checkAlarms(true); err != nil {
		return nil, err
	}
	id := lease.ID(r.ID)
	if err := a.leases.Grant(a.batch, id, r.TTL); err != nil {
		return nil, err
	}
	granted, _ := a.leases.Lookup(id)
	return &pb.LeaseGrantResponse{Header: a.header(), ID: r.ID, TTL: granted.TTLSeconds}, nil
}

func (a *applier) leaseRevoke(body []byte) (proto.Message, error) {
	r := &pb.LeaseRevokeRequest{}
	if err := decode(body, r); err != nil {
		return nil, err
	}
	if err := a.checkAlarms(false); err != nil {
		return nil, err
	}
	if err := a.auth.CheckLeaseWrite(a.caller, r.ID, a.leaseKeys); err != nil {
		return nil, err
	}
	if err := a.revoke(lease.ID(r.ID)); err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: a.header()}, nil
}

// callerID is a caller together with the auth revision at which its command is applied.
type callerID struct {
	auth.Identity
	authRevision uint64
}

func (a *applier) currentCaller() callerID { return callerID{a.caller, a.auth.Revision()} }

const (
	// maxUncachedLeaseKeys is the largest lease for which all keys are checked on every use.
	maxUncachedLeaseKeys = 64
	// maxLeasePermissions is the number of callers whose check is cached for a larger lease.
	maxLeasePermissions = 16
)

// leasePermission is the cached result of checking whether a caller may write all keys of a lease.
type leasePermission struct {
	callerID
	// deniedKey is a key of the lease that the caller may not write, or empty if there is none.
	deniedKey string
}

// leaseKeys returns the keys of a lease for which the caller's write permission must be checked. For a large
// lease, it returns at most one key that the caller may not write and caches the result, because checking all
// keys on every use would stall the apply goroutine.
func (a *applier) leaseKeys(id int64) [][]byte {
	l := lease.ID(id)
	if a.leases.KeyCount(l) <= maxUncachedLeaseKeys {
		return a.k.LeaseKeys(l)
	}
	c := leasePermission{callerID: a.currentCaller()}
	callers := a.k.leasePermissions[l]
	for _, o := range callers {
		switch {
		case o.callerID != c.callerID:
		case o.deniedKey == "":
			return nil
		case a.k.hasLease([]byte(o.deniedKey), l):
			return [][]byte{[]byte(o.deniedKey)}
		}
	}
	var denied [][]byte
	if key, found := a.findDeniedKey(l); found {
		c.deniedKey, denied = string(key), [][]byte{key}
	}
	callers = slices.DeleteFunc(callers, func(o leasePermission) bool { return o.callerID == c.callerID || o.authRevision != c.authRevision })
	if len(callers) == maxLeasePermissions {
		callers = slices.Delete(callers, 0, 1)
	}
	if a.k.leasePermissions == nil {
		a.k.leasePermissions = map[lease.ID][]leasePermission{}
	}
	a.k.leasePermissions[l] = append(callers, c)
	return denied
}

// findDeniedKey returns a key of the lease that the caller may not write. It scans either the lease's keys or
// the ranges that the caller may not write, whichever is faster.
func (a *applier) findDeniedKey(id lease.ID) (key []byte, found bool) {
	denied, deniedCount := a.auth.Unwritable(a.caller), int64(0)
	for from, to := range denied {
		deniedCount += a.w.Count(from, to)
	}
	if deniedCount == 0 {
		return nil, false
	}
	if !a.w.IsScanFaster(deniedCount, a.leases.KeyCount(id)) {
		return a.leases.Find(id, func(key []byte) bool { return a.auth.CheckWrite(a.caller, key, nil) != nil && a.k.hasLease(key, id) })
	}
	return a.w.FindLeased(denied, int64(id))
}

// updateLeasePermissions updates the cached permission checks of a lease for a newly attached key.
func (a *applier) updateLeasePermissions(id lease.ID, key []byte) {
	callers := a.k.leasePermissions[id]
	for i := range callers {
		if c := &callers[i]; c.deniedKey == "" && a.auth.CheckWrite(c.Identity, key, nil) != nil {
			c.deniedKey = string(key)
		}
	}
}

// leaseExpire revokes a list of leases, each in its own revision. It skips leases that no longer exist
// because they were revoked or proposed twice. It skips all of them if the entry's term is not the one whose
// leader saw them expire.
func (a *applier) leaseExpire(body []byte) (proto.Message, error) {
	term, ids, err := decodeLeaseExpire(body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if err := a.checkAlarms(false); err != nil {
		return nil, err
	}
	if term != a.term {
		ids = nil
	}
	for _, id := range ids {
		if err := a.revoke(id); err != nil && !errors.Is(err, lease.ErrNotFound) {
			return nil, err
		}
	}
	return &pb.LeaseRevokeResponse{Header: a.header()}, nil
}

// revoke removes a lease and deletes its keys in one revision. The keys are deleted in sorted order, so that
// every member writes the same rows.
func (a *applier) revoke(id lease.ID) error {
	delete(a.k.leasePermissions, id)
	revoked, err := a.leases.Revoke(a.batch, id)
	if err != nil {
		return err
	}
	c := a.beginWrite()
	c.dirty = c.w.DeleteLeased(int64(id), revoked, a.k.Level() >= LargeLeasesLevel) > 0
	c.end()
	return nil
}
