package protection

import (
	"cmp"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// compact halves the history of the keyspaces that have most of it.
func (m *Manager) compact(ctx context.Context, all []scannedKeyspace) (err error) {
	for _, k := range fewLargest(all, func(k scannedKeyspace) int64 { return k.historyBytes }) {
		switch failed := propose(ctx, k.Keyspace, state.KindCompact, &pb.CompactionRequest{Revision: k.halvingRev}); {
		case failed == nil:
			m.compactionCount.Add(1)
			m.opts.Logger.Info("quota protection has compacted history early", "keyspace", cmp.Or(k.Info().Name, "default"),
				"revision", k.halvingRev, "history-bytes", k.historyBytes)
		case !errors.Is(failed, mvcc.ErrCompacted): // otherwise, another member was faster
			err = errors.Join(err, failed)
		}
	}
	return err
}

// RaiseAlarmIfFull raises NOSPACE for each quota over k under which even the smallest write has to wait. The caller has
// already waited in vain.
func (m *Manager) RaiseAlarmIfFull(ctx context.Context, k Keyspace) {
	for q := range m.quotasOver(k) {
		if m.delayUnder(q, 0) != ForSpace || q.owner.Keyspace().IsOutOfSpace() {
			continue
		}
		request := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: q.owner.Status().ID, Alarm: pb.AlarmType_NOSPACE}
		if propose(ctx, q.owner, state.KindAlarm, request) == nil { // otherwise, the next write tries again
			m.opts.Logger.Warn("quota protection cannot make space, and has raised the NOSPACE alarm",
				"keyspace", cmp.Or(q.name(), "default"))
		}
	}
}

// disarm removes the NOSPACE alarms that this member can judge. A tenant has the same size on all members, but another
// member may have less space.
func (m *Manager) disarm(ctx context.Context, q quota) {
	k := q.owner.Keyspace()
	self := q.owner.Status()
	for _, a := range k.Alarms() {
		isOthers := q.isMembers() && slices.ContainsFunc(k.Members(), func(m state.Member) bool { return m.ID == a.MemberID })
		isForLeader := !isOthers && self.IsLeader()
		canJudge := a.MemberID == self.ID || isForLeader
		if a.Alarm != pb.AlarmType_NOSPACE || !canJudge {
			continue
		}
		request := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.MemberID, Alarm: a.Alarm}
		if propose(ctx, q.owner, state.KindAlarm, request) == nil { // otherwise, the next check tries again
			m.opts.Logger.Info("quota protection has disarmed the NOSPACE alarm", "keyspace", cmp.Or(q.name(), "default"))
		}
	}
}

func propose(ctx context.Context, k Keyspace, kind state.CommandKind, request proto.Message) error {
	body, err := proto.Marshal(request)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, proposalTimeout)
	defer cancel()
	r, _, err := k.Propose(ctx, state.Command{Kind: kind, Body: body})
	return cmp.Or(err, r.Err)
}

// fewLargest returns the fewest items that have two thirds of the total size.
func fewLargest[T any](items []T, size func(T) int64) []T {
	items = slices.SortedStableFunc(slices.Values(items), func(a, b T) int { return cmp.Compare(size(b), size(a)) })
	var total, sum int64
	for _, item := range items {
		total += size(item)
	}
	for i, item := range items {
		if sum >= total-total/3 {
			return items[:i]
		}
		sum += size(item)
	}
	return items
}
