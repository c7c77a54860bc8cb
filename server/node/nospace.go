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
	"metastore.io/metastore/server/store/state"
)

// fullnessInterval is how often a member compares its data with the quota.
const fullnessInterval = 200 * time.Millisecond

// fullness decides when a member raises its NOSPACE alarm by itself. Its clients may write through
// other members, which look only at their own data and may have larger volumes. Only this check
// covers all keyspaces of all groups.
type fullness struct {
	quotaBytes int64
	// rowBytes is the length of all rows at the last look. If it has not grown, there is nothing to
	// refuse.
	rowBytes int64
}

// reached tells whether to raise the alarm. countedBytes is the size that counts towards the quota,
// and rowBytes the length of all rows.
func (f *fullness) reached(countedBytes, rowBytes int64, alarmed bool) bool {
	grown := rowBytes > f.rowBytes
	f.rowBytes = rowBytes
	return grown && countedBytes >= f.quotaBytes && !alarmed
}

func (n *Node) runNoSpace(ctx context.Context) {
	f := fullness{quotaBytes: n.shares.QuotaBytes(), rowBytes: rowBytesOf(n.sizes())}
	tick := time.NewTicker(fullnessInterval)
	defer tick.Stop()
	for n.next(ctx, tick) {
		if err := n.groups.AbortCopiesIfFull(ctx); err != nil {
			n.c.Logger.Debug("a copy of a keyspace that does not fit is still there", "error", err)
		}
		m := n.host.Machine()
		if f.quotaBytes >= 0 && f.reached(m.Size().CountedBytes(), rowBytesOf(n.sizes()), m.HasAlarm(pb.AlarmType_NOSPACE)) {
			id := n.host.Status().ID
			n.c.Logger.Warn("the data of this member have reached its quota", "member", fmt.Sprintf("%x", id), "quota-backend-bytes", n.shares.QuotaBytes())
			n.setNoSpace(ctx, n.host, id, pb.AlarmRequest_ACTIVATE)
		}
		for _, h := range n.furtherGroups() {
			n.followNoSpace(ctx, h)
		}
	}
}

// followNoSpace copies the NOSPACE alarms of the first group to another one, if this member leads
// it. Each keyspace refuses puts by the alarms of its own group.
func (n *Node) followNoSpace(ctx context.Context, h *driver.Host) {
	if !h.Status().IsLeader() {
		return
	}
	wanted, there := fullMembers(n.host.Machine()), fullMembers(h.Machine())
	for _, id := range wanted {
		if !slices.Contains(there, id) {
			n.setNoSpace(ctx, h, id, pb.AlarmRequest_ACTIVATE)
		}
	}
	for _, id := range there {
		if !slices.Contains(wanted, id) {
			n.setNoSpace(ctx, h, id, pb.AlarmRequest_DEACTIVATE)
		}
	}
}

// fullMembers returns the members for which a group has the NOSPACE alarm.
func fullMembers(m *state.Machine) (ids []uint64) {
	for _, a := range m.Alarms() {
		if a.Alarm == pb.AlarmType_NOSPACE {
			ids = append(ids, a.MemberID)
		}
	}
	return ids
}

func (n *Node) setNoSpace(ctx context.Context, h *driver.Host, member uint64, do pb.AlarmRequest_AlarmAction) {
	body, err := proto.Marshal(&pb.AlarmRequest{Action: do, MemberID: member, Alarm: pb.AlarmType_NOSPACE})
	if err == nil {
		var r state.Result
		r, _, err = h.Propose(ctx, state.Command{Kind: state.KindAlarm, Body: body})
		err = errors.Join(err, r.Err)
	}
	if err != nil && ctx.Err() == nil {
		n.c.Logger.Warn("NOSPACE alarm not changed", "group", h.Machine().Group(), "change", do.String(), "error", err)
	}
}
