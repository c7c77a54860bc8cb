package main

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// filler populates etcd with keys, leases, users and roles, and records the first error.
type filler struct {
	ctx    context.Context
	c      *clientv3.Client
	leases []clientv3.LeaseID
	revs   []int64
	err    error
}

func (f *filler) recordError(_ any, err error) {
	if f.err == nil {
		f.err = err
	}
}

// put writes the keys numbered from from up to to, and records the resulting revision.
func (f *filler) put(from, to int, value string, o ...clientv3.OpOption) {
	for i := from; i < to && f.err == nil; i++ {
		f.recordError(f.c.Put(f.ctx, fmt.Sprintf("key/%03d", i), fmt.Sprintf("%s/%d", value, i), o...))
	}
	f.recordRevision()
}

func (f *filler) recordRevision() {
	if f.err != nil {
		return
	}
	r, err := f.c.Get(f.ctx, "none")
	f.recordError(r, err)
	if err == nil {
		f.revs = append(f.revs, r.Header.Revision)
	}
}

func (f *filler) fill() {
	for i := range 2 {
		l, err := f.c.Grant(f.ctx, int64(100_000+i))
		f.recordError(l, err)
		if err != nil {
			return
		}
		f.leases = append(f.leases, l.ID)
	}
	c := f.c
	ctx := f.ctx
	f.recordError(c.RoleAdd(ctx, "root"))
	f.recordError(c.UserAdd(ctx, "root", "of all"))
	f.recordError(c.UserGrantRole(ctx, "root", "root"))
	f.recordError(c.RoleAdd(ctx, "reader"))
	f.recordError(c.RoleGrantPermission(ctx, "reader", "key/", "key0", clientv3.PermissionType(clientv3.PermRead)))
	f.recordError(c.UserAdd(ctx, "guest", "secret"))
	f.recordError(c.UserGrantRole(ctx, "guest", "reader"))
	f.put(0, 120, "first")
	f.put(20, 40, "leased", clientv3.WithLease(f.leases[0]))
	f.recordError(c.Delete(ctx, "key/03", clientv3.WithPrefix()))
	f.recordError(c.Compact(ctx, f.revs[1]-5, clientv3.WithCompactPhysical()))
	f.revs = f.revs[1:] // the first recorded revision has been compacted
	f.recordRevision()
	f.put(30, 35, "again", clientv3.WithLease(f.leases[1]))
	f.recordError(c.Txn(ctx).Then(clientv3.OpPut("bin\x00\xff", "\x00\xfe"), clientv3.OpPut("empty", ""),
		clientv3.OpDelete("key/11", clientv3.WithPrefix())).Commit())
	f.recordRevision()
}

// responses holds the etcd responses that the restore test compares with MetaStore's.
type responses struct {
	Version   string
	Revisions []revision
	Leases    []leaseResponse
	Users     map[string][]string
	Roles     map[string][]permission
}

type permission struct {
	Type          int32
	Key, RangeEnd []byte
}

type revision struct {
	Revision, CompactRevision int64
	Hash                      uint32
	KVs                       []*mvccpb.KeyValue
}

type leaseResponse struct {
	ID, GrantedTTL int64
	Keys           [][]byte
}

func readResponses(ctx context.Context, c *clientv3.Client, endpoint string, f filler) (a responses, err error) {
	s, err := c.Status(ctx, endpoint)
	if err != nil {
		return a, err
	}
	a = responses{Version: s.Version, Users: map[string][]string{}, Roles: map[string][]permission{}}
	for _, rev := range f.revs {
		r, err := c.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithRev(rev))
		if err != nil {
			return a, err
		}
		h, err := c.HashKV(ctx, endpoint, rev)
		if err != nil {
			return a, err
		}
		a.Revisions = append(a.Revisions, revision{rev, h.CompactRevision, h.Hash, r.Kvs})
	}
	for _, id := range f.leases {
		l, err := c.TimeToLive(ctx, id, clientv3.WithAttachedKeys())
		if err != nil {
			return a, err
		}
		a.Leases = append(a.Leases, leaseResponse{int64(id), l.GrantedTTL, l.Keys})
	}
	for _, name := range []string{"root", "guest"} {
		u, err := c.UserGet(ctx, name)
		if err != nil {
			return a, err
		}
		a.Users[name] = u.Roles
	}
	// Skip the root role: its permissions are not stored, and etcd versions report them differently.
	r, err := c.RoleGet(ctx, "reader")
	if err != nil {
		return a, err
	}
	for _, p := range r.Perm {
		a.Roles["reader"] = append(a.Roles["reader"], permission{int32(p.PermType), p.Key, p.RangeEnd})
	}
	return a, nil
}
