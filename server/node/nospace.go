package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// quotaCheckInterval is how often a member compares its data size with the quota.
const quotaCheckInterval = 200 * time.Millisecond

// quotaMonitor decides when a member raises the NOSPACE alarm for itself. Checking the quota on each write is
// not enough: clients may write through other members, which check only their own data and may have larger
// volumes. The monitor is also the only quota check that covers all keyspaces of all Raft groups.
type quotaMonitor struct {
	quotaBytes int64
	// lastRowBytes is the total size of all stored rows at the previous check. The alarm is raised only if
	// the size has grown since then, because otherwise there are no writes to reject.
	lastRowBytes int64
}

// shouldRaiseAlarm reports whether to raise the NOSPACE alarm: the data has grown since the last call, it has
// reached the quota, and the alarm is not active yet. quotaUsageBytes is the size that counts toward the
// quota, and rowBytes is the total size of all rows.
func (f *quotaMonitor) shouldRaiseAlarm(quotaUsageBytes, rowBytes int64, alarmed bool) bool {
	grown := rowBytes > f.lastRowBytes
	f.lastRowBytes = rowBytes
	return grown && quotaUsageBytes >= f.quotaBytes && !alarmed
}

// usageForAlarm returns the size that the monitor compares with the quota. Quota protection delays writes while a
// defragmentation corrects an overstated size, and the alarm would make them fail instead.
func usageForAlarm(size engine.SpaceUsage, isProtected bool) int64 {
	isVolumeShort := size.QuotaUsageBytes() > size.UsedBytes
	if isProtected && !isVolumeShort {
		return size.UsedBytes - size.OverstatedBytes
	}
	return size.QuotaUsageBytes()
}

func (n *Node) runQuotaMonitor(ctx context.Context) {
	f := quotaMonitor{quotaBytes: n.resourceBudgets.QuotaBytes(), lastRowBytes: totalRowBytes(n.groupSizes())}
	for n.waitForTick(ctx, quotaCheckInterval) {
		if err := n.raftGroups.Catalog().AbortKeyspaceCopiesIfFull(ctx); err != nil {
			n.cfg.Logger.Debug("failed to abort a keyspace copy that exceeds the available space", "error", err)
		}
		m := n.firstGroupDriver.Machine()
		usageBytes := usageForAlarm(m.Size(), n.cfg.QuotaProtection)
		if f.quotaBytes >= 0 && f.shouldRaiseAlarm(usageBytes, totalRowBytes(n.groupSizes()), m.HasAlarm(pb.AlarmType_NOSPACE)) {
			id := n.firstGroupDriver.Status().ID
			n.cfg.Logger.Warn("this member's data has reached the quota", "member", fmt.Sprintf("%x", id),
				"quota-backend-bytes", n.resourceBudgets.QuotaBytes())
			n.proposeNoSpaceAlarm(ctx, n.firstGroupDriver, id, pb.AlarmRequest_ACTIVATE)
		}
		for _, h := range n.additionalGroupDrivers() {
			n.mirrorNoSpaceAlarms(ctx, h)
		}
	}
}

// mirrorNoSpaceAlarms copies the NOSPACE alarms of the first Raft group to another group, if this member
// leads that group. Each group needs its own copy, because a keyspace checks only the alarms of its own group
// before it accepts a put.
func (n *Node) mirrorNoSpaceAlarms(ctx context.Context, h *driver.Driver) {
	if !h.Status().IsLeader() {
		return
	}
	desired := membersWithNoSpaceAlarm(n.firstGroupDriver.Machine())
	actual := membersWithNoSpaceAlarm(h.Machine())
	for _, id := range desired {
		if !slices.Contains(actual, id) {
			n.proposeNoSpaceAlarm(ctx, h, id, pb.AlarmRequest_ACTIVATE)
		}
	}
	for _, id := range actual {
		if !slices.Contains(desired, id) {
			n.proposeNoSpaceAlarm(ctx, h, id, pb.AlarmRequest_DEACTIVATE)
		}
	}
}

// membersWithNoSpaceAlarm returns the IDs of the members that have an active NOSPACE alarm in m.
func membersWithNoSpaceAlarm(m *state.Machine) (ids []uint64) {
	for _, a := range m.Alarms() {
		if a.Alarm == pb.AlarmType_NOSPACE {
			ids = append(ids, a.MemberID)
		}
	}
	return ids
}

func (n *Node) proposeNoSpaceAlarm(ctx context.Context, h *driver.Driver, member uint64, action pb.AlarmRequest_AlarmAction) {
	body, err := proto.Marshal(&pb.AlarmRequest{Action: action, MemberID: member, Alarm: pb.AlarmType_NOSPACE})
	if err == nil {
		var r state.CommandResult
		r, _, err = h.Propose(ctx, state.Command{Kind: state.KindAlarm, Body: body})
		err = errors.Join(err, r.Err)
	}
	if err != nil && ctx.Err() == nil {
		n.cfg.Logger.Warn("failed to update the NOSPACE alarm", "group", h.Machine().Group(), "change", action.String(), "error", err)
	}
}
