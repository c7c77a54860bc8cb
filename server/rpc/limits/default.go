// Package limits applies a keyspace's limits to its RPCs: Tenant enforces the access.Policy of a tenant, and Default
// is its counterpart for the default keyspace. Both implement dispatch.Gate and service.Limits, which document the
// methods, so that those packages need not distinguish the two.
package limits

import (
	"context"

	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/call"
)

// MaxConcurrentSnapshots limits how many snapshots are sent concurrently. Further requests wait.
const MaxConcurrentSnapshots = 4

// Default limits the default keyspace only by the member's quota, as etcd does.
type Default struct {
	quotaBytes        int64
	snapshotSemaphore chan struct{}
}

// NewDefault returns the limits for a member's quota, which is negative if there is none.
func NewDefault(quotaBytes int64) *Default {
	return &Default{quotaBytes: quotaBytes, snapshotSemaphore: make(chan struct{}, MaxConcurrentSnapshots)}
}

func (d *Default) QuotaBytes() int64                               { return d.quotaBytes }
func (d *Default) SnapshotSemaphore(context.Context) chan struct{} { return d.snapshotSemaphore }
func (*Default) BudgetID() uint32                                  { return 0 }
func (*Default) MaxScannedKeys() int64                             { return -1 }
func (*Default) MaxAuthStoreBytes() int                            { return -1 }
func (*Default) PasswordHashSlots(ofMember int) int                { return ofMember }
func (*Default) DefersNoSpaceAlarm() bool                          { return false }
func (*Default) Throttles(context.Context) bool                    { return false }
func (*Default) ThrottleStream(context.Context) error              { return nil }
func (*Default) ChargeStream(context.Context, int)                 {}
func (*Default) AdmitWatcher(context.Context) bool                 { return true }
func (*Default) AdmitUnary(*call.Unary) error                      { return nil }

func (*Default) FinishUnary(_ *call.Unary, resp any, err error) (any, error) { return resp, err }

func (*Default) AdmitStream(_ context.Context, ss grpc.ServerStream) (grpc.ServerStream, error) {
	return ss, nil
}
